//! The task of a socket: reads frames, handles them, sends responses, and detects closed connections.
//!
//! Its memory is bounded: it stops reading while too many produces are not finished, or too many responses are not
//! sent.

use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use levada_api::{
    Authenticate, BadFrame, ClientFrame, ErrorCode, FrameId, Problem, ServerFrame, Subscribe, WsLimits, read_frame,
};
use levada_engine::Engine;
use levada_model::limits::{
    ANSWER_BYTES_FREE, WS_ANSWER_BYTES_MAX, WS_ERRORS_IN_A_ROW_MAX, WS_INFLIGHT_BYTES_MAX, WS_INFLIGHT_PRODUCES_MAX,
    WS_MESSAGE_TIMEOUT_MS, WS_SUBSCRIPTIONS_MAX,
};
use levada_model::{Denied, Principal};
use levada_threads::{CpuWork, run_for};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use super::channels::{self, COMMANDS_MAX, Channels, Command, Delivery};
use super::login::{LoginEvent, LoginWatch};
use super::pieces::Pieces;
use super::pings::{Ping, Pings};
use super::produce::{self, PendingProduce};
use super::socket::{Close, Event, Outgoing, Socket};
use super::{query, whole_ms, worker};
use crate::connection::Phase;
use crate::problems;
use crate::problems::access::login_failed;
use crate::response::CountedPiece;
use crate::routes::queues::acknowledgement;
use crate::routes::sql::QueryRequest;
use crate::routes::throttle::Throttle;
use crate::state::{AppState, WsTimes};

const SERVER: &str = concat!("levada/", env!("CARGO_PKG_VERSION"));
/// How often times are checked: this many times in the shortest of them.
const CHECKS: u32 = 4;
/// How long the peer may take to read the reason of a close, unless it is a slow reader.
const CLOSE_PATIENCE: Duration = Duration::from_secs(2);
/// After its credential has ended, a socket waits this long for its last frames, and as long for its close.
const LOGIN_END_PATIENCE: Duration = Duration::from_millis(400);

/// While the checks of a produce take long, the client gets a ping at this interval.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

const SLOW: Close = Close { code: 4008, reason: "the client read nothing for --ws-slow-reader-timeout-ms" };
const TOO_MANY_ERRORS: Close = Close { code: 1008, reason: "100 frames in a row were invalid" };
const ENDLESS: Close = Close { code: 1008, reason: "a message did not end within message_timeout_ms" };
const LOGIN_ENDED: Close =
    Close { code: 1008, reason: "the socket is not authenticated; connect with a new credential" };
const GOING_AWAY: Close = Close { code: 1001, reason: "the server is shutting down" };

const MESSAGE_TIMEOUT: Duration = Duration::from_millis(WS_MESSAGE_TIMEOUT_MS);

enum End {
    /// The connection is closed.
    Gone,
    /// The server closes the socket.
    Close(Close),
    /// The client has to log in again.
    Login(Denied),
}

/// A socket with its subscriptions and produces.
pub(super) struct Session {
    socket: Socket,
    state: AppState,
    engine: Engine,
    who: Principal,
    login: LoginWatch,
    /// The client's `User-Agent`.
    client: Arc<str>,
    limits: WsLimits,
    times: WsTimes,
    subscriptions: HashMap<FrameId, mpsc::Sender<Box<Command>>>,
    /// The tasks of subscriptions; some may still be ending.
    tasks: JoinSet<()>,
    outbox: mpsc::Sender<Delivery>,
    deliveries: mpsc::Receiver<Delivery>,
    /// A command for a subscription whose channel is full; nothing is read until it is sent.
    waiting_command: Option<(mpsc::Sender<Box<Command>>, Box<Command>)>,
    produces: FuturesOrdered<PendingProduce>,
    /// Bytes of pending produces, and of their responses.
    produce_bytes: usize,
    responses: VecDeque<Outgoing>,
    response_bytes: usize,
    errors_in_a_row: u32,
    pings: Pings,
    /// Whether the client has left while a frame was handled.
    is_gone: bool,
}

impl Session {
    pub(super) fn new(socket: Socket, state: &AppState, engine: Engine, who: Principal, client: String) -> Self {
        let (outbox, deliveries) = mpsc::channel(1);
        Self {
            socket,
            state: state.clone(),
            login: LoginWatch::new(&engine, &who),
            engine,
            who,
            client: client.into(),
            limits: super::limits(state),
            times: state.ws(),
            subscriptions: HashMap::new(),
            tasks: JoinSet::new(),
            outbox,
            deliveries,
            waiting_command: None,
            produces: FuturesOrdered::new(),
            produce_bytes: 0,
            responses: VecDeque::new(),
            response_bytes: 0,
            errors_in_a_row: 0,
            is_gone: false,
            pings: Pings::new(state.ws().ping_interval),
        }
    }

    /// Serves the socket until it ends.
    pub(super) async fn run(mut self, phase: watch::Receiver<Phase>) {
        let limits = self.limits.clone();
        self.respond(&ServerFrame::Welcome { server: SERVER, node: self.engine.node_id().0, limits });
        let mut aborting = phase.clone();
        let end = tokio::select! {
            end = self.serve(phase) => end,
            () = until(&mut aborting, |phase| phase == Phase::Aborting) => return self.tasks.detach_all(),
        };
        self.subscriptions.clear();
        // No further frames of subscriptions are sent.
        self.deliveries.close();
        let close = match end {
            End::Gone => None,
            End::Close(SLOW) => Some((SLOW, self.times.slow_reader_timeout)),
            End::Close(close) => Some((close, CLOSE_PATIENCE)),
            End::Login(denied) => {
                // The close follows also if the peer reads nothing.
                let _ = timeout(LOGIN_END_PATIENCE, self.send_last_frames(&denied)).await;
                Some((LOGIN_ENDED, LOGIN_END_PATIENCE))
            }
        };
        if let Some((close, patience)) = close {
            tracing::debug!(close.code, close.reason, "a WebSocket is closed");
            tokio::select! {
                // An open socket needs no room for this large future.
                () = Box::pin(self.socket.close(close, patience)) => {}
                () = until(&mut aborting, |phase| phase == Phase::Aborting) => {}
            }
        }
        // Members have to leave, and the locks of workers to expire, before the engine closes.
        tokio::select! {
            () = async { while self.tasks.join_next().await.is_some() {} } => {}
            () = until(&mut aborting, |phase| phase == Phase::Aborting) => self.tasks.detach_all(),
        }
    }

    async fn serve(&mut self, mut phase: watch::Receiver<Phase>) -> End {
        let mut draining = pin!(until(&mut phase, |phase| phase != Phase::Serving));
        let mut is_draining = false;
        let shortest = self.times.ping_interval.min(self.times.slow_reader_timeout);
        let mut check = interval((shortest / CHECKS).max(Duration::from_millis(1)));
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.send_responses();
            if is_draining && self.is_done() {
                return End::Close(GOING_AWAY);
            }
            let reads = !is_draining && self.can_read();
            let accepts_deliveries = self.socket.needs_more() && self.responses.is_empty();
            tokio::select! {
                event = self.socket.event(reads) => if let Some(end) = self.on_event(event).await {
                    return end;
                },
                Some(finished) = self.produces.next(), if self.response_bytes < WS_ANSWER_BYTES_MAX => {
                    self.produce_bytes -= finished.bytes;
                    self.respond(&finished.response);
                }
                Some(_) = self.tasks.join_next() => {}
                Some(delivery) = self.deliveries.recv(), if accepts_deliveries => if let Some(end) = self.on_delivery(delivery) {
                    return end;
                },
                event = self.login.event() => match event {
                    LoginEvent::Expiring(left) => self.respond(&ServerFrame::Expiring { expires_in_ms: whole_ms(left) }),
                    LoginEvent::Ended(denied) => return End::Login(denied),
                },
                () = send_waiting(&mut self.waiting_command), if self.waiting_command.is_some() => {}
                _ = check.tick() => if let Some(end) = self.check_times(reads) {
                    return end;
                },
                () = &mut draining, if !is_draining => {
                    is_draining = true;
                    self.subscriptions.clear();
                    self.respond(&ServerFrame::Goaway { reason: GOING_AWAY.reason });
                }
            }
        }
    }

    /// Sends why the credential has ended, and the responses to the produces that the engine has accepted before.
    async fn send_last_frames(&mut self, denied: &Denied) {
        self.respond(&ServerFrame::Error { id: None, problem: Box::new(problems::denied(denied)) });
        loop {
            self.send_responses();
            if self.has_sent_all() {
                return;
            }
            tokio::select! {
                event = self.socket.event(false) => if matches!(event, Event::Gone) {
                    return;
                },
                Some(finished) = self.produces.next(), if self.response_bytes < WS_ANSWER_BYTES_MAX => {
                    self.respond(&finished.response);
                }
            }
        }
    }

    /// Whether more frames may be read.
    fn can_read(&self) -> bool {
        self.waiting_command.is_none()
            && self.produces.len() < WS_INFLIGHT_PRODUCES_MAX
            && self.produce_bytes < WS_INFLIGHT_BYTES_MAX
            && self.response_bytes < WS_ANSWER_BYTES_MAX
    }

    /// Whether every subscription has ended (and every member has left that has to), and the peer has read all
    /// responses.
    fn is_done(&self) -> bool {
        self.tasks.is_empty() && self.deliveries.is_empty() && self.has_sent_all()
    }

    fn has_sent_all(&self) -> bool {
        self.produces.is_empty() && self.responses.is_empty() && self.socket.is_empty()
    }

    fn send_responses(&mut self) {
        while self.socket.can_send()
            && let Some(response) = self.responses.pop_front()
        {
            self.response_bytes -= response.len();
            self.socket.send(response);
        }
    }

    fn respond(&mut self, frame: &ServerFrame) {
        let json = frame.to_json();
        if json.len() <= ANSWER_BYTES_FREE {
            return self.queue(json.into());
        }
        // It may report a change, so it must stay. Until it is sent, it takes the memory of further large messages.
        let mut held = self.state.incoming().of(&self.who).join();
        let _ = held.set(json.len());
        let mut text = Pieces::default();
        text.push_owned(CountedPiece::new(json, held));
        self.queue(Outgoing::Text(text));
    }

    fn queue(&mut self, message: Outgoing) {
        self.response_bytes += message.len();
        self.responses.push_back(message);
    }

    async fn on_event(&mut self, event: Event) -> Option<End> {
        match event {
            Event::AllSent => None,
            Event::Alive => {
                self.pings.received();
                None
            }
            Event::Text(text) => {
                self.pings.received();
                self.on_text(text).await
            }
            Event::Gone => Some(End::Gone),
            Event::Broken(close) => Some(End::Close(close)),
        }
    }

    fn on_delivery(&mut self, delivery: Delivery) -> Option<End> {
        if delivery.is_last {
            // A subscription may see the end of the credential first. The client gets one error for all of them.
            if let Err(denied) = self.engine.check_login(&self.who) {
                return Some(End::Login(denied));
            }
            self.subscriptions.remove(&delivery.id);
        }
        delivery.messages.into_iter().for_each(|message| self.queue(message));
        None
    }

    /// Checks whether the peer is too slow or does not respond, and sends pings.
    fn check_times(&mut self, reads: bool) -> Option<End> {
        if self.socket.stalled() >= self.times.slow_reader_timeout {
            tracing::info!(client = ?self.client, "a WebSocket's client reads too slowly: its subscriptions end");
            return Some(End::Close(SLOW));
        }
        if !reads {
            self.socket.restart_receiving();
        } else if self.socket.receiving_for() >= MESSAGE_TIMEOUT {
            return Some(End::Close(ENDLESS));
        }
        // Silence means nothing if the session does not read, or if the peer has not received our ping yet.
        if !reads || !self.socket.is_empty() {
            self.pings.received();
        }
        match self.pings.check() {
            Ping::NotYet => None,
            Ping::Due if self.socket.can_send() => {
                self.socket.ping();
                None
            }
            Ping::Due => None,
            Ping::GiveUp => {
                tracing::info!(client = ?self.client, "a WebSocket's client does not respond to pings: the connection is dropped");
                Some(End::Gone)
            }
        }
    }

    async fn on_text(&mut self, text: Bytes) -> Option<End> {
        let size_bytes = text.len();
        let frame = run_for(&self.who, CpuWork::Check, size_bytes, move || read_frame(&text)).await;
        let handled = match frame {
            Ok(frame) => self.on_frame(frame, size_bytes).await,
            Err(bad) => Err(Box::new(bad)),
        };
        let Err(bad) = handled else {
            self.errors_in_a_row = 0;
            return self.is_gone.then_some(End::Gone);
        };
        let BadFrame { id, problem } = *bad;
        self.respond(&ServerFrame::Error { id, problem: Box::new(problem) });
        self.errors_in_a_row += 1;
        (self.errors_in_a_row >= WS_ERRORS_IN_A_ROW_MAX).then_some(End::Close(TOO_MANY_ERRORS))
    }

    /// Handles a frame.
    ///
    /// # Errors
    /// When the frame is invalid. (Errors of the engine are sent later, and do not count here: they may pass.)
    async fn on_frame(&mut self, frame: ClientFrame, size_bytes: usize) -> Result<(), Box<BadFrame>> {
        match frame {
            ClientFrame::Ping { id } => self.respond(&ServerFrame::Pong { id }),
            ClientFrame::Produce(produce) => {
                self.socket.note_produce();
                let begun = produce::begin(&self.engine, &self.state, &self.who, produce, size_bytes);
                tokio::select! {
                    biased;
                    (pending, bytes) = begun => {
                        self.produce_bytes += bytes;
                        self.produces.push_back(pending);
                    }
                    () = until_gone(&mut self.socket) => self.is_gone = true,
                }
            }
            ClientFrame::Authenticate(authenticate) => return self.authenticate(authenticate).await,
            ClientFrame::Subscribe(subscribe) => return self.subscribe(*subscribe),
            ClientFrame::Query { id, request } => {
                return self.query(id, QueryRequest::Own(*request));
            }
            ClientFrame::NamedQuery { id, request } => {
                return self.query(id, QueryRequest::Named(*request));
            }
            ClientFrame::Queue(id, subscribe) => {
                let channels = self.open_channels(id)?;
                self.tasks.spawn(worker::serve(self.engine.clone(), self.who.clone(), subscribe, channels));
            }
            ClientFrame::Acknowledge(id, body) => match acknowledgement(&body) {
                Ok(request) => return self.command(id, Command::Acknowledge(Box::new(request))),
                Err(problem) => return Err(Box::new(BadFrame { id: Some(id), problem })),
            },
            ClientFrame::Credit(id, credit) => return self.command(id, Command::Credit(credit)),
            ClientFrame::Commit { id, cursor } => return self.command(id, Command::Commit(cursor)),
            ClientFrame::Sync { id, number } => return self.command(id, Command::Sync(number)),
            ClientFrame::Unsubscribe { id } => return self.command(id, Command::End),
        }
        Ok(())
    }

    async fn authenticate(&mut self, Authenticate { id, token }: Authenticate) -> Result<(), Box<BadFrame>> {
        match self.login.renew(&token).await {
            Ok(left) => self.respond(&ServerFrame::Authenticated { id, expires_in_ms: left.map(whole_ms) }),
            Err(error) => {
                self.state.metrics().login_failed();
                return Err(Box::new(BadFrame { id, problem: login_failed(&error) }));
            }
        }
        Ok(())
    }

    fn subscribe(&mut self, subscribe: Subscribe) -> Result<(), Box<BadFrame>> {
        let channels = self.open_channels(subscribe.id.clone())?;
        let who = self.who.clone();
        let client = Arc::clone(&self.client);
        self.tasks.spawn(channels::serve(self.engine.clone(), self.state.clone(), who, client, subscribe, channels));
        Ok(())
    }

    fn query(&mut self, id: FrameId, request: QueryRequest) -> Result<(), Box<BadFrame>> {
        let channels = self.open_channels(id)?;
        self.socket.note_query();
        self.tasks.spawn(query::serve(
            self.state.clone(),
            self.who.clone(),
            self.client.to_string(),
            Box::new(request),
            self.login.renewals(),
            channels,
        ));
        Ok(())
    }

    /// Adds a subscription, and returns the ends of the channels for its task.
    fn open_channels(&mut self, id: FrameId) -> Result<Channels, Box<BadFrame>> {
        if self.subscriptions.contains_key(&id) {
            let detail = format!("subscription {id} exists already: unsubscribe it, or choose another id");
            return Err(bad_frame(id, ErrorCode::SubscriptionExists, detail));
        }
        if self.subscriptions.len() >= WS_SUBSCRIPTIONS_MAX {
            let detail = format!("a socket has at most {WS_SUBSCRIPTIONS_MAX} subscriptions");
            return Err(bad_frame(id, ErrorCode::TooManySubscriptions, detail));
        }
        let (commands, receiver) = mpsc::channel(COMMANDS_MAX);
        self.subscriptions.insert(id.clone(), commands);
        Ok(Channels {
            id,
            commands: receiver,
            outbox: self.outbox.clone(),
            throttle: Throttle::new(&self.engine, &self.who),
            _running: self.state.metrics().subscription(),
        })
    }

    fn command(&mut self, id: FrameId, command: Command) -> Result<(), Box<BadFrame>> {
        let Some(commands) = self.subscriptions.get(&id) else {
            let detail = format!("subscription {id} does not exist");
            return Err(bad_frame(id, ErrorCode::UnknownSubscription, detail));
        };
        match commands.try_send(Box::new(command)) {
            // A subscription that has just ended sends its last frame itself.
            Ok(()) | Err(mpsc::error::TrySendError::Closed(_)) => {}
            Err(mpsc::error::TrySendError::Full(command)) => self.waiting_command = Some((commands.clone(), command)),
        }
        Ok(())
    }
}

fn bad_frame(id: FrameId, code: ErrorCode, detail: String) -> Box<BadFrame> {
    Box::new(BadFrame { id: Some(id), problem: Problem::new(code, detail) })
}

/// Returns when the client has left. No frame may be read meanwhile, so only a write that fails shows it.
async fn until_gone(socket: &mut Socket) {
    loop {
        sleep_until(Instant::now() + PROBE_INTERVAL).await;
        if socket.can_send() {
            socket.ping();
        }
        if matches!(socket.event(false).await, Event::Gone) {
            return;
        }
    }
}

/// Waits until the subscription's channel is not full, and sends the command.
async fn send_waiting(waiting: &mut Option<(mpsc::Sender<Box<Command>>, Box<Command>)>) {
    let Some((commands, _)) = waiting else { return };
    let commands = commands.clone();
    let permit = commands.reserve().await;
    let (_, command) = waiting.take().expect("only this function removes it");
    if let Ok(permit) = permit {
        permit.send(command);
    }
}

/// Returns when the server has reached a phase, or was dropped.
async fn until(phase: &mut watch::Receiver<Phase>, is_reached: impl Fn(Phase) -> bool) {
    let _ = phase.wait_for(|phase| is_reached(*phase)).await;
}
