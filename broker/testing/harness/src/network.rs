//! The network between simulated nodes: rules that a test sets, and seeded delays, losses and repeats.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{PeerError, PeerFuture, PeerMessage, PeerRejection, PeerTls, Peers};
use levada_history::Dice;
use levada_threads::WatchedValue;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::keys::Keys;
use crate::node::OpenNode;
use crate::simulation::pass;

/// Calls that nodes make all the time. They are logged at a lower level.
const ROUTINE: [&str; 3] = ["fetch", "heartbeat", "quorum-raft"];
/// Calls that must bear a repeat at any time. The others carry requests of clients, which no transport repeats.
const REPEATABLE: [&str; 3] = ["fetch", "heartbeat", "quorum-"];
/// The longest delay of a late message.
const LATE_MS_MAX: usize = 3_000;

#[derive(Clone, Copy, Debug, Default)]
pub struct Calls {
    from: Option<u32>,
    to: Option<u32>,
    name: Option<&'static str>,
}

/// What a rule does to the calls that it selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The request does not arrive, and a call that has arrived before gets no response.
    Lose,
    /// The call runs, and its response does not arrive.
    LoseResponse,
    /// The request arrives when the rule is lifted, even if the caller has given up.
    Hold,
    /// The call runs, and its response arrives when the rule is lifted.
    HoldResponse,
    /// The node does not know the call, as if it had an older version.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RuleId(u64);

/// Random faults of all links. The default has none: each message takes 1 ms.
#[derive(Clone, Copy, Debug, Default)]
pub struct Noise {
    /// The longest usual delay beyond 1 ms.
    pub jitter_ms: usize,
    /// How many of 1,000 messages are lost, how many are late, and how many are repeated.
    pub faults_per_mille: usize,
}

/// One run of a node, from its start to its end. It is the node's transport.
#[derive(Clone)]
pub struct Process<N> {
    network: Arc<Network<N>>,
    node: u32,
    state: Arc<WatchedValue<ProcessState<N>>>,
    keys: Option<Arc<Keys>>,
}

#[derive(Default)]
enum ProcessState<N> {
    #[default]
    Starting,
    Serving(N),
    Ended,
}

pub(crate) struct Network<N> {
    begun: Instant,
    rules: WatchedValue<BTreeMap<RuleId, (Calls, Effect)>>,
    state: Mutex<State<N>>,
}

struct State<N> {
    dice: Dice,
    noise: Noise,
    next_rule: u64,
    processes: BTreeMap<u32, Arc<WatchedValue<ProcessState<N>>>>,
    /// The keys of each node's last process, if it has TLS.
    keys: BTreeMap<u32, Option<Arc<Keys>>>,
    counts: BTreeMap<&'static str, u64>,
    /// A digest of each message with its time.
    trace: Vec<(Duration, Call, u64)>,
}

/// Who calls whom, and with which kind of message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    from: u32,
    to: u32,
    name: &'static str,
}

impl Calls {
    pub fn all() -> Self {
        Self::default()
    }

    pub fn from(self, node: u32) -> Self {
        Self { from: Some(node), ..self }
    }

    pub fn to(self, node: u32) -> Self {
        Self { to: Some(node), ..self }
    }

    pub fn named(self, name: &'static str) -> Self {
        Self { name: Some(name), ..self }
    }

    fn contains(self, call: Call) -> bool {
        self.from.is_none_or(|from| from == call.from)
            && self.to.is_none_or(|to| to == call.to)
            && self.name.is_none_or(|name| name == call.name)
    }
}

impl Call {
    fn is_one_of(self, prefixes: &[&str]) -> bool {
        prefixes.iter().any(|prefix| self.name.starts_with(prefix))
    }

    fn suffers(self, effect: Effect, rules: &BTreeMap<RuleId, (Calls, Effect)>) -> bool {
        rules.values().any(|rule| rule.1 == effect && rule.0.contains(self))
    }
}

/// The address of a node.
pub fn address(node: u32) -> String {
    format!("node-{node}:8080")
}

/// The node that has an address.
fn node_at(address: &str) -> Option<u32> {
    address.strip_circumfix("node-", ":8080")?.parse().ok()
}

impl<N: OpenNode> Network<N> {
    pub(crate) fn new(dice: Dice) -> Self {
        let state = State {
            dice,
            noise: Noise::default(),
            next_rule: 0,
            processes: BTreeMap::new(),
            keys: BTreeMap::new(),
            counts: BTreeMap::new(),
            trace: Vec::new(),
        };
        Self { begun: Instant::now(), rules: WatchedValue::default(), state: Mutex::new(state) }
    }

    /// Begins a process that listens at the node's address.
    pub(crate) fn begin_process(self: &Arc<Self>, node: u32, keys: Option<Arc<Keys>>) -> Process<N> {
        let state = Arc::<WatchedValue<ProcessState<N>>>::default();
        self.state.lock().processes.insert(node, state.clone());
        self.state.lock().keys.insert(node, keys.clone());
        Process { network: self.clone(), node, state, keys }
    }

    pub(crate) fn block(&self, calls: Calls, effect: Effect) -> RuleId {
        let mut state = self.state.lock();
        state.next_rule += 1;
        let id = RuleId(state.next_rule);
        tracing::info!(target: "sim", ?id, ?calls, ?effect, "rule added");
        self.rules.modify(|rules| rules.insert(id, (calls, effect)));
        id
    }

    pub(crate) fn lift(&self, id: RuleId) {
        tracing::info!(target: "sim", ?id, "rule lifted");
        self.rules.modify(|rules| rules.remove(&id));
    }

    pub(crate) fn lift_all(&self) {
        tracing::info!(target: "sim", "all rules lifted");
        self.rules.modify(BTreeMap::clear);
    }

    /// Whether a rule selects all calls to a node.
    pub(crate) fn is_cut_off(&self, node: u32) -> bool {
        let any = Call { from: 0, to: node, name: "" };
        self.rules.read(|rules| rules.values().any(|(calls, _)| calls.contains(any)))
    }

    pub(crate) fn set_noise(&self, noise: Noise) {
        self.state.lock().noise = noise;
    }

    pub(crate) fn count(&self, name: &str) -> u64 {
        self.state.lock().counts.get(name).copied().unwrap_or(0)
    }

    pub(crate) fn trace(&self) -> Vec<(Duration, Call, u64)> {
        self.state.lock().trace.clone()
    }

    /// Carries a request to its node and the response back. `caller` is closed when the caller has given up.
    async fn carry(
        self: Arc<Self>,
        call: Call,
        request: PeerMessage,
        mut caller: oneshot::Sender<Result<PeerMessage, PeerError>>,
    ) {
        // A connection leads to one process, and not to the next one at the same address.
        let process = self.state.lock().processes.get(&call.to).cloned();
        let process = process.filter(|process| !process.read(|state| matches!(state, ProcessState::Ended)));
        if !self.travel(call, Effect::Hold, &[Effect::Lose]).await {
            return;
        }
        let response = match process {
            None => Err(PeerError::Refused),
            Some(_) if self.draws_fault() => Err(broken()),
            Some(process) => {
                self.note(call, "request", &request);
                // A server may notice that a connection was closed, or not.
                let notices = self.state.lock().dice.falls(50);
                tokio::select! {
                    biased;
                    () = until_ended(&process) => Err(broken()),
                    response = self.serve(&process, call, request) => response,
                    () = caller.closed(), if notices => return,
                }
            }
        };
        if self.travel(call, Effect::HoldResponse, &[Effect::Lose, Effect::LoseResponse]).await {
            let response = if self.draws_fault() { Err(broken()) } else { response };
            match &response {
                Ok(message) => self.note(call, "response", message),
                Err(error) => {
                    self.note(call, "error", &PeerMessage { head: error.to_string().into(), parts: Vec::new() })
                }
            }
            drop(caller.send(response));
        }
    }

    async fn serve(
        &self,
        process: &WatchedValue<ProcessState<N>>,
        call: Call,
        request: PeerMessage,
    ) -> Result<PeerMessage, PeerError> {
        let engine = process.read(ProcessState::engine).ok_or(PeerRejection::NotReady)?;
        let is_unknown = self.rules.read(|rules| call.suffers(Effect::Unknown, rules));
        let is_proved = match [call.from, call.to].map(|node| self.state.lock().keys[&node].clone()) {
            [Some(caller), Some(receiver)] if is_unknown => receiver.check_caller(&caller).map(|()| true)?,
            [Some(caller), Some(receiver)] => caller.check_call(call.name, &receiver)?,
            _ => true,
        };
        if is_unknown {
            return Err(PeerRejection::UnknownCall(call.name.to_owned()).into());
        }
        let response = Box::pin(engine.serve_peer(call.name, request)).await?;
        if is_proved { Ok(response) } else { Err(PeerError::Unproved(response.head)) }
    }

    /// Waits while a message is on its way. Returns whether it arrives.
    async fn travel(&self, call: Call, hold: Effect, losses: &[Effect]) -> bool {
        let jitter_ms = if self.draws_fault() { LATE_MS_MAX } else { self.state.lock().noise.jitter_ms };
        let delay_ms = 1 + self.state.lock().dice.below(jitter_ms + 1);
        pass(Duration::from_millis(delay_ms as u64)).await;
        self.rules.wait_for(|rules| (!call.suffers(hold, rules)).then_some(())).await;
        !self.rules.read(|rules| losses.iter().any(|loss| call.suffers(*loss, rules)))
    }

    fn draws_fault(&self) -> bool {
        let mut state = self.state.lock();
        state.dice.below(1_000) < state.noise.faults_per_mille
    }

    fn note(&self, call: Call, kind: &str, message: &PeerMessage) {
        let Call { from, to, name } = call;
        let bytes: usize = message.parts.iter().map(|part| part.len()).sum();
        if call.is_one_of(&ROUTINE) {
            tracing::trace!(target: "net", "{from}>{to} {name} {kind} {} +{bytes}", String::from_utf8_lossy(&message.head));
        } else {
            tracing::debug!(target: "net", "{from}>{to} {name} {kind} {} +{bytes}", String::from_utf8_lossy(&message.head));
        }
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        message.parts.iter().chain([&message.head]).for_each(|piece| digest.update(piece));
        self.state.lock().trace.push((self.begun.elapsed(), call, digest.finalize()));
    }
}

impl<N: OpenNode> ProcessState<N> {
    fn engine(&self) -> Option<N> {
        match self {
            Self::Serving(engine) => Some(engine.clone()),
            Self::Starting | Self::Ended => None,
        }
    }
}

impl<N: OpenNode> Process<N> {
    /// Begins to answer calls.
    pub(crate) fn serve(&self, engine: N) {
        self.state.modify(|state| *state = ProcessState::Serving(engine));
    }

    pub(crate) fn engine(&self) -> Option<N> {
        self.state.read(ProcessState::engine)
    }

    /// Breaks the connections of the process. What is left of its engine reaches no other node.
    pub(crate) fn end(&self) {
        drop(self.state.modify(|state| std::mem::replace(state, ProcessState::Ended)));
    }

    /// Runs work of this process. Returns none if the process ends first.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = until_ended(&self.state) => None,
            output = work => Some(output),
        }
    }
}

impl<N: OpenNode> Peers for Process<N> {
    fn call(&self, address: &str, name: &'static str, message: PeerMessage) -> PeerFuture {
        let call = Call { from: self.node, to: node_at(address).unwrap_or(0), name };
        let Self { network, state, .. } = self.clone();
        Box::pin(async move {
            if state.read(|state| matches!(state, ProcessState::Ended)) {
                return pending().await;
            }
            *network.state.lock().counts.entry(name).or_default() += 1;
            if network.draws_fault() && call.is_one_of(&REPEATABLE) {
                tokio::spawn(repeat(network.clone(), call, message.clone()));
            }
            let (caller, response) = oneshot::channel();
            tokio::spawn(network.carry(call, message, caller));
            match response.await {
                Ok(response) => response,
                // Nothing reports a lost message.
                Err(_) => pending().await,
            }
        })
    }

    fn tls(&self) -> Option<Arc<dyn PeerTls>> {
        Some(self.keys.clone()?)
    }
}

async fn repeat<N: OpenNode>(network: Arc<Network<N>>, call: Call, request: PeerMessage) {
    let delay_ms = network.state.lock().dice.below(LATE_MS_MAX);
    pass(Duration::from_millis(delay_ms as u64)).await;
    let (caller, _response) = oneshot::channel();
    network.carry(call, request, caller).await;
}

async fn until_ended<N: OpenNode>(process: &WatchedValue<ProcessState<N>>) {
    process.wait_for(|state| matches!(state, ProcessState::Ended).then_some(())).await;
}

fn broken() -> PeerError {
    PeerError::MaybeSent("the connection broke".to_owned())
}
