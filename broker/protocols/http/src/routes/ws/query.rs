//! A subscription of a query: a task that sends its lines to the session, and its rows only while there is credit.

use levada_api::{FrameId, Problem, ReaderKind, ServerFrame, SqlChunk, SqlLineType};
use levada_model::Principal;
use tokio::sync::watch;

use super::channels::{Channels, Command, no_queue, not_live};
use super::credit::CreditBalance;
use super::frame_queue::error_frame;
use super::socket::Outgoing;
use crate::backend::Backend;
use crate::problems::access::quota_exceeded;
use crate::problems::invalid_field;
use crate::problems::sql::FieldsIn;
use crate::routes::sql::{QueryLines, QueryOutput, QueryRequest};
use crate::routes::throttle::{Throttle, pause};
use crate::state::AppState;

/// The frames that a query sends next.
struct LineQueue {
    id: FrameId,
    credit: CreditBalance,
    chunk: SqlChunk,
    /// The first line of the chunk that is not sent.
    next: usize,
    /// Errors about commands.
    errors: Vec<Outgoing>,
    syncs: Syncs,
}

/// The numbers of the `sync` frames that have no response yet.
#[derive(Default)]
struct Syncs {
    /// The last one that has not begun. Its response also answers those that it has replaced.
    waiting: Option<u64>,
    running: Option<u64>,
    /// The chunk ends the version of this one.
    done: Option<u64>,
}

/// Serves a query until it ends.
pub(super) async fn serve(
    state: AppState,
    who: Principal,
    client: String,
    request: Box<QueryRequest>,
    renewals: watch::Receiver<()>,
    mut channels: Channels,
) {
    let last = run(&state, &who, client, request, renewals, &mut channels).await;
    channels.end(last).await;
}

/// Returns the last frames, if the session can still send them.
async fn run(
    state: &AppState,
    who: &Principal,
    client: String,
    request: Box<QueryRequest>,
    mut renewals: watch::Receiver<()>,
    channels: &mut Channels,
) -> Option<Vec<Outgoing>> {
    let Backend { engine, queries, .. } = state.opened_backend().await;
    let mut queue = LineQueue::new(channels.id.clone());
    if let Err(exceeded) = channels.throttle.admit_request() {
        state.metrics().quota_exceeded(exceeded.quota);
        return Some(queue.fail(quota_exceeded(&exceeded)));
    }
    // The start may wait for writers, and the session must not wait for it with its commands. Its future is large, so
    // it is freed.
    let mut starting = Box::pin(async move { QueryLines::start(queries, who, *request, FieldsIn::Json).await });
    let mut output = loop {
        tokio::select! {
            started = &mut starting => match started {
                Ok(lines) => break QueryOutput::new(lines, channels.throttle.clone()),
                Err(problem) => return Some(queue.fail(problem)),
            },
            command = channels.commands.recv() => if let Some(last) = queue.on_command(*command?) {
                return Some(last);
            },
        }
    };
    drop(starting);
    output.register(state, who, ReaderKind::Websocket, client, engine.now());
    loop {
        tokio::select! {
            biased;
            Ok(()) = renewals.changed() => if let Err(problem) = output.check_ticket(who) {
                return Some(queue.fail(problem));
            },
            next = next_chunk(&mut output, queue.is_empty()) => match next {
                Ok(chunk) => queue.fill(chunk, output.is_synced()),
                Err(problem) => return Some(queue.fail(problem)),
            },
            command = channels.commands.recv() => if let Some(last) = queue.on_command(*command?) {
                return Some(last);
            },
            () = admit(&channels.throttle), if queue.may_begin_sync() => queue.begin_sync(&mut output),
            permit = channels.outbox.reserve(), if queue.has_frame() => {
                let mut delivery = channels.delivery(queue.take());
                let has_ended = queue.has_ended();
                delivery.is_last = has_ended;
                permit.ok()?.send(delivery);
                if has_ended {
                    return None;
                }
                queue.free_sent_chunk();
            }
        }
    }
}

/// The next lines if they are needed. Otherwise it only waits for an error.
async fn next_chunk(output: &mut QueryOutput, is_needed: bool) -> Result<SqlChunk, Problem> {
    if is_needed {
        Ok(output.next().await?.expect("a query ends with `end` or an error"))
    } else {
        Err(output.failure().await)
    }
}

/// A `sync` counts as a request, and waits for that quota.
async fn admit(throttle: &Throttle) {
    while let Err(exceeded) = throttle.admit_request() {
        // Few queries ever wait here, so the others need no room for a timer.
        Box::pin(pause(exceeded)).await;
    }
}

impl LineQueue {
    fn new(id: FrameId) -> Self {
        Self {
            id,
            credit: CreditBalance::default(),
            chunk: SqlChunk::default(),
            next: 0,
            errors: Vec::new(),
            syncs: Syncs::default(),
        }
    }

    fn fill(&mut self, chunk: SqlChunk, is_synced: bool) {
        self.chunk = chunk;
        self.next = 0;
        if is_synced {
            self.syncs.done = self.syncs.running.take();
        }
    }

    /// One runs at a time. Otherwise a client that syncs often could postpone each response.
    fn may_begin_sync(&self) -> bool {
        self.syncs.waiting.is_some() && self.syncs.running.is_none()
    }

    fn begin_sync(&mut self, output: &mut QueryOutput) {
        let number = self.syncs.waiting.take();
        if output.is_live() {
            output.sync();
            self.syncs.running = number;
        } else {
            self.errors = vec![error_frame(self.id.clone(), not_live())];
        }
    }

    /// Returns the last frames if the command ends the subscription.
    fn on_command(&mut self, command: Command) -> Option<Vec<Outgoing>> {
        match command {
            Command::Credit(credit) => self.credit.add(credit),
            // One error for all commits that come before it is sent.
            Command::Commit(_) => {
                self.errors = vec![error_frame(self.id.clone(), invalid_field("/id", "a query cannot commit"))];
            }
            Command::Acknowledge(_) => self.errors = vec![error_frame(self.id.clone(), no_queue())],
            Command::Sync(number) => self.syncs.waiting = Some(number),
            Command::End => return Some(vec![ServerFrame::Unsubscribed { id: self.id.clone() }.to_json().into()]),
        }
        None
    }

    fn is_empty(&self) -> bool {
        self.next == self.chunk.len()
    }

    /// Whether the line `end` was taken.
    fn has_ended(&self) -> bool {
        self.is_empty() && self.chunk.iter().next_back().is_some_and(|(line_type, _)| line_type == SqlLineType::End)
    }

    /// Frees the chunk if all its lines are sent. The next chunk may come much later.
    fn free_sent_chunk(&mut self) {
        if self.is_empty() {
            self.chunk = SqlChunk::default();
            self.next = 0;
        }
    }

    fn has_frame(&self) -> bool {
        !self.errors.is_empty() || self.has_line()
    }

    fn has_line(&self) -> bool {
        self.chunk.get(self.next).is_some_and(|(line_type, _)| !needs_credit(line_type) || self.credit.has_credit())
    }

    /// Removes all that may be sent.
    fn take(&mut self) -> Vec<Outgoing> {
        let mut frames = std::mem::take(&mut self.errors);
        if self.has_line() {
            frames.push(self.take_lines().into());
        }
        if self.is_empty()
            && let Some(number) = self.syncs.done.take()
        {
            frames.push(ServerFrame::Synced { id: self.id.clone(), number }.to_json().into());
        }
        frames
    }

    fn take_lines(&mut self) -> Vec<u8> {
        let mut frame = br#"{"type":"sql","id":"#.to_vec();
        serde_json::to_writer(&mut frame, &self.id).expect("an id is plain data");
        frame.extend_from_slice(br#","lines":"#);
        let mut separator = b'[';
        let mut has_row = false;
        while let Some((line_type, line)) = self.chunk.get(self.next) {
            if needs_credit(line_type) && !self.credit.spend(1, line.len() as u64, !has_row) {
                break;
            }
            has_row |= needs_credit(line_type);
            frame.push(std::mem::replace(&mut separator, b','));
            frame.extend_from_slice(line);
            self.next += 1;
        }
        frame.extend_from_slice(b"]}");
        frame
    }

    /// The error that ends the subscription. Lines that wait are dropped.
    fn fail(self, problem: Problem) -> Vec<Outgoing> {
        vec![error_frame(self.id, problem)]
    }
}

fn needs_credit(line_type: SqlLineType) -> bool {
    matches!(line_type, SqlLineType::Row | SqlLineType::Delete)
}
