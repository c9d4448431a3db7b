//! The log events of the server in this test, so that the test can wait for one.

use std::fmt::{Debug, Write as _};

use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::time::timeout;
use tracing::dispatcher::Dispatch;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{DefaultGuard, set_default};
use tracing::{Event, Metadata, Subscriber};

use crate::raw::PATIENCE;

/// The events of this thread, on which `#[tokio::test]` also runs the server.
pub(crate) struct Log {
    events: UnboundedReceiver<String>,
    _recording: DefaultGuard,
    /// While there is only one subscriber, `tracing` lets the thread that first reaches an event decide whether it is
    /// enabled, and that may be the thread of another test. A second subscriber prevents this.
    _second: Dispatch,
}

impl Log {
    /// Records all events from now on.
    pub(crate) fn record() -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        let second = Dispatch::new(Recorder(sender.clone()));
        Self { events, _recording: set_default(Recorder(sender)), _second: second }
    }

    /// Takes the events that were recorded until now, one in each line.
    pub(crate) fn text_so_far(&mut self) -> String {
        std::iter::from_fn(|| self.events.try_recv().ok()).collect::<Vec<_>>().join("\n")
    }

    /// Waits for the next event that contains all these texts. Events before it are skipped.
    pub(crate) async fn wait_for(&mut self, texts: &[&str]) {
        let found = async {
            loop {
                let event = self.events.recv().await.expect("the recorder lives as long as this");
                if texts.iter().all(|text| event.contains(text)) {
                    return;
                }
            }
        };
        timeout(PATIENCE, found).await.unwrap_or_else(|_| panic!("no event with {texts:?} in time"));
    }
}

/// Sends the text of each event of the broker.
struct Recorder(UnboundedSender<String>);

impl Subscriber for Recorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("levada")
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut text = EventText(String::new());
        event.record(&mut text);
        // The test may be over.
        let _ = self.0.send(text.0);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// The fields of an event as `name=value`, one after the other.
struct EventText(String);

impl Visit for EventText {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        write!(self.0, "{}={value:?} ", field.name()).expect("writing to a string never fails");
    }
}
