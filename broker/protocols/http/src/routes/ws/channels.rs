//! The channels between a subscription and its session: commands to the subscription, frames to the session.

use std::sync::Arc;

use levada_access::Quota;
use levada_api::{Credit, FrameId, IsolationWord, Problem, StreamFilter, StreamForm, StreamOf, Subscribe};
use levada_engine::{Acknowledge, Engine};
use levada_model::Principal;
use tokio::sync::mpsc;

use super::frame_queue::error_frame;
use super::member::Member;
use super::socket::Outgoing;
use super::subscription::Subscription;
use crate::metrics::GaugeGuard;
use crate::problems::invalid_field;
use crate::routes::throttle::{Throttle, pause};
use crate::state::AppState;

/// Commands that may wait for one subscription.
pub(super) const COMMANDS_MAX: usize = 16;

/// A command of a session to a subscription. If the sender is dropped, the subscription ends without a last frame.
#[derive(Debug)]
pub(super) enum Command {
    /// More may be sent.
    Credit(Credit),
    /// Commit everything that was delivered up to this cursor.
    Commit(String),
    /// Acknowledge records of a queue.
    Acknowledge(Box<Acknowledge>),
    /// Send a version with all earlier writes, and then `synced` with this number.
    Sync(u64),
    /// Ends the subscription.
    End,
}

/// Frames of a subscription that the session sends.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) id: FrameId,
    pub(super) messages: Vec<Outgoing>,
    /// Whether the subscription has ended.
    pub(super) is_last: bool,
}

/// The subscription's ends of the channels.
pub(super) struct Channels {
    pub(super) id: FrameId,
    /// Each command is boxed, because the channel has room for 32 values from the start.
    pub(super) commands: mpsc::Receiver<Box<Command>>,
    pub(super) outbox: mpsc::Sender<Delivery>,
    pub(super) throttle: Throttle,
    /// Counts the subscription in the metrics.
    pub(super) _running: GaugeGuard,
}

impl Channels {
    /// Counts the `subscribe` as a request. Returns false if the session has ended meanwhile.
    pub(super) async fn wait_for_admission(&self) -> bool {
        // It waits like any stream. Clients do not expect that a subscription of records must be repeated.
        while let Err(exceeded) = self.throttle.admit_request() {
            if self.commands.is_closed() {
                return false;
            }
            pause(exceeded).await;
        }
        true
    }

    /// Counts the frames against the quota at once, so that the subscription's next read sees them.
    pub(super) fn delivery(&self, messages: Vec<Outgoing>) -> Delivery {
        self.throttle.charge(Quota::BytesOut, messages.iter().map(Outgoing::len).sum());
        Delivery { id: self.id.clone(), messages, is_last: false }
    }

    /// Sends the last frames, if there are any.
    pub(super) async fn end(self, last: Option<Vec<Outgoing>>) {
        if let Some(messages) = last {
            // The session may have ended.
            let _ = self.outbox.send(Delivery { id: self.id, messages, is_last: true }).await;
        }
    }
}

/// The error for an `acknowledge` to any other subscription than that of a queue.
pub(super) fn no_queue() -> Problem {
    invalid_field("/id", "the subscription has no queue, so it cannot acknowledge")
}

/// The error for a `sync` to any other subscription than that of a live query.
pub(super) fn not_live() -> Problem {
    invalid_field("/id", "the subscription has no LIVE query, so it cannot sync")
}

/// What subscriptions of topics and members of groups need.
pub(super) struct SubscriptionContext {
    pub(super) engine: Engine,
    pub(super) state: AppState,
    pub(super) who: Principal,
    /// The client's `User-Agent`.
    pub(super) client: Arc<str>,
    pub(super) id: FrameId,
    pub(super) isolation: IsolationWord,
    pub(super) form: StreamForm,
    pub(super) filter: Option<StreamFilter>,
    /// Whether the client wants `progress` frames.
    pub(super) progress: bool,
}

/// Serves a subscription until it ends.
pub(super) async fn serve(
    engine: Engine,
    state: AppState,
    who: Principal,
    client: Arc<str>,
    subscribe: Subscribe,
    mut channels: Channels,
) {
    if !channels.wait_for_admission().await {
        return;
    }
    let Subscribe { id, of, isolation, form, filter, progress } = subscribe;
    let context = SubscriptionContext { engine, state, who, client, id, isolation, form, filter, progress };
    let last = match of {
        StreamOf::Topics { topics, start } => match Subscription::open(&context, &topics, &start).await {
            Ok(subscription) => subscription.serve(&mut channels).await,
            Err(problem) => Some(vec![error_frame(context.id, problem)]),
        },
        StreamOf::Group { group, join, cursor } => match Member::join(&context, &group, *join, cursor).await {
            Ok(member) => member.serve(&mut channels).await,
            Err(problem) => Some(vec![error_frame(context.id, problem)]),
        },
    };
    channels.end(last).await;
}
