//! What the tasks of a processor on one node share: its document, the topics that they write, and the signal to stop.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use levada_engine::{Encoding, ModuleUser, Topic};
use levada_extension::LogLevel;
use levada_metadata::{ProcessorSpec, Then};
use levada_model::{GroupName, Principal};
use levada_threads::WatchedValue;
use parking_lot::Mutex;

use crate::definition::Definition;
use crate::document::permissions::read_topics;
use crate::document::wording::in_words_of;
use crate::registry::batch_permits::BatchPermits;
use crate::registry::commit_clock::CommitClock;
use crate::registry::control::Control;
use crate::registry::processors::Processors;

/// A processor's document, prepared for its tasks.
pub(crate) struct Plan {
    pub(crate) definition: Definition,
    /// The group with the positions.
    pub(crate) group: GroupName,
    /// The processor's owner, as the user of its modules.
    pub(crate) user: ModuleUser,
    pub(crate) spec: Arc<ProcessorSpec>,
    pub(crate) sink: Arc<Topic>,
    /// The schemas that the row of its sink names.
    pub(crate) encoding: Option<Arc<Encoding>>,
    /// The other topics that its modules write, each once.
    pub(crate) outputs: Vec<Arc<Topic>>,
    /// The topic for late records.
    pub(crate) late: Option<Arc<Topic>>,
    /// Limits the batches of this processor that are processed at the same time.
    pub(crate) permits: BatchPermits,
    pub(crate) commit_clock: Arc<CommitClock>,
    /// Whether the document leaves the commit interval to the node.
    pub(crate) commits_early: bool,
    /// Whether each record changes its state, also one that the steps drop.
    pub(crate) has_stream_time: bool,
    pub(crate) control: Arc<Control>,
    pub(crate) processors: Weak<Processors>,
    /// True when the tasks must stop after their current batch.
    pub(crate) stop: Arc<WatchedValue<bool>>,
    /// The causes of the findings that are in the log.
    pub(crate) logged: Mutex<BTreeSet<String>>,
}

impl Plan {
    /// The sink and the outputs.
    pub(crate) fn sinks(&self) -> impl Iterator<Item = &Arc<Topic>> {
        std::iter::once(&self.sink).chain(&self.outputs)
    }

    /// Whether an iteration may call a module: one of the document, or of a topic that it writes.
    pub(super) fn has_modules(&self) -> bool {
        let letters = match &self.spec.on_error.then {
            Then::DeadLetter(Some(name)) => {
                self.processors.upgrade().and_then(|processors| processors.engine.topic(name))
            }
            _ => None,
        };
        let mut written = self.sinks().chain(&self.late).chain(&letters);
        self.spec.modules().next().is_some() || written.any(|topic| topic.state().has_modules())
    }

    /// Returns when the tasks must stop.
    pub(crate) async fn stopped(&self) {
        self.stop.wait_for(|stops| stops.then_some(())).await;
    }

    /// Waits for work, which is dropped as soon as the tasks must stop.
    pub(crate) async fn until_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.stopped() => None,
            result = work => Some(result),
        }
    }

    /// The principal for which records are written.
    pub(crate) fn owner(&self, processors: &Processors) -> Principal {
        processors.engine.owner(&self.definition.image.owner)
    }

    /// Writes a line to the processor's log.
    pub(crate) fn log(&self, level: LogLevel, message: &str) {
        if let Some(processors) = self.processors.upgrade() {
            let message = in_words_of(&self.spec, message);
            self.control.log.write(processors.engine.now(), level, &message, Some(read_topics(&self.spec)));
        }
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.processors.upgrade().is_some_and(|processors| self.definition.is_outdated(&processors.engine))
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stop.read(|stops| *stops)
    }
}
