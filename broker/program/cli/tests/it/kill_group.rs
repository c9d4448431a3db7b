//! Repeated kill -9 of the broker and of members of a group, also during rebalances: each acknowledged record is
//! delivered, no committed record is delivered again, and no committed offset goes back.
//!
//! To kill a member, the test drops its task. This closes its connection without a request to leave.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use levada_api::{ErrorCode, JoinGroup, Placement};
use levada_client::{AcksWord, Client, ClientError, GroupConsumer, GroupFetched, GroupQuery, NewRecord};
use levada_soak::{quick_or_full, soak};
use tempfile::TempDir;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};

use crate::program::{PATIENCE, ReservedPort, Server, pause_between_checks};

const MEMBERS: usize = 3;
const PARTITIONS: u32 = 4;
/// Records between two kills. Members read small pages, so that the kills hit different moments.
const ROUND_RECORDS: u64 = 60;
const PAGE_RECORDS: u64 = 3;
const SESSION_MS: u64 = 1_000;
/// Rebalances follow each other almost without pauses.
const FLAGS: &[&str] = &["--group-initial-rebalance-delay-ms", "5", "--maintenance-interval-ms", "20"];

/// The records and offsets that all tasks have seen, and the errors.
#[derive(Default)]
struct ClientHistory {
    /// Acknowledged records by position.
    stored: BTreeMap<(u32, u64), String>,
    delivered: BTreeMap<(u32, u64), String>,
    /// Offsets that are certainly committed, because a response had them.
    committed: BTreeMap<u32, u64>,
    repeats: u64,
    errors: Vec<String>,
}

impl ClientHistory {
    fn is_all_read(&self) -> bool {
        let mut next: BTreeMap<u32, u64> = BTreeMap::new();
        next.extend(self.stored.keys().map(|(partition, offset)| (*partition, offset + 1)));
        next == self.committed
    }

    /// Adds a committed offset from a response. The request was sent when `known` was certain.
    fn add_committed(&mut self, known: &BTreeMap<u32, u64>, partition: u32, offset: u64, source: &str) {
        if known.get(&partition).is_some_and(|known| offset < *known) {
            self.errors.push(format!("{source}: the offset of {partition} went back to {offset}, after {known:?}"));
        }
        let newest = self.committed.entry(partition).or_default();
        *newest = offset.max(*newest);
    }

    /// Adds fetched records. The request was sent when `known` was certain.
    fn add_fetched(&mut self, known: &BTreeMap<u32, u64>, fetched: &GroupFetched) {
        for record in &fetched.records {
            let position = (record.record.partition, record.record.offset);
            if known.get(&position.0).is_some_and(|known| position.1 < *known) {
                self.errors.push(format!("{position:?} was delivered again; {known:?} was committed"));
            }
            let value = String::from_utf8(record.record.value.clone().expect("a value").to_vec()).expect("text");
            match self.delivered.insert(position, value.clone()) {
                Some(before) if before != value => {
                    self.errors.push(format!("{position:?} was {before}, and is {value}"))
                }
                Some(_) => self.repeats += 1,
                None => (),
            }
        }
        if !fetched.resets.is_empty() || !fetched.gaps.is_empty() {
            self.errors.push(format!("unexpected resets {:?} or gaps {:?}", fetched.resets, fetched.gaps));
        }
    }
}

/// The state that all tasks share.
#[derive(Clone)]
struct Shared {
    client: Client,
    history: Arc<Mutex<ClientHistory>>,
    /// One permit for each response to a member.
    responses: Arc<Semaphore>,
}

impl Shared {
    fn history(&self) -> std::sync::MutexGuard<'_, ClientHistory> {
        self.history.lock().expect("no panic")
    }

    fn known(&self) -> BTreeMap<u32, u64> {
        self.history().committed.clone()
    }

    fn add_error(&self, what: &str, error: &ClientError) {
        self.history().errors.push(format!("{what}: {error}"));
    }

    /// Reads and commits as a member, until the task is dropped.
    async fn consume(self, instance_id: Option<String>) {
        let mut join = JoinGroup::new(vec!["t".into()]);
        (join.session_timeout_ms, join.rebalance_timeout_ms) = (SESSION_MS, SESSION_MS);
        join.instance_id = instance_id;
        let mut consumer = self.client.group_consumer("g", join);
        let query = GroupQuery { max_records: Some(PAGE_RECORDS), ..GroupQuery::wait(200) };
        loop {
            let known = self.known();
            match consumer.next(&query).await {
                Ok(fetched) => {
                    self.history().add_fetched(&known, &fetched);
                    self.responses.add_permits(1);
                    if !fetched.records.is_empty() {
                        self.commit(&mut consumer).await;
                    }
                }
                // The broker was killed before the first response.
                Err(error) if error.is_retryable() => pause_between_checks().await,
                Err(error) => return self.add_error("a fetch", &error),
            }
        }
    }

    async fn commit(&self, consumer: &mut GroupConsumer) {
        let known = self.known();
        match consumer.commit().await {
            Ok(committed) => {
                let mut history = self.history();
                for position in committed.committed {
                    history.add_committed(&known, position.partition, position.offset, "the response to a commit");
                }
            }
            Err(error) if error.is_retryable() => (),
            Err(error) => {
                let code = error.problem().map(|problem| problem.code);
                if !matches!(code, Some(ErrorCode::UnknownMember | ErrorCode::IllegalGeneration)) {
                    self.add_error("a commit", &error);
                }
            }
        }
    }

    /// Stores the records of a round one by one, and retries each until it is acknowledged.
    async fn produce(self, round: u64) {
        for n in 0..ROUND_RECORDS {
            let value = format!("{round}-{n}");
            let partition = u32::try_from(n).expect("small") % PARTITIONS;
            let record = NewRecord { partition: Some(partition), ..NewRecord::text(value.clone()) };
            let produced = self
                .client
                .produce_with_retries("t", &[record], AcksWord::All, &value, PATIENCE)
                .await
                .expect("stored");
            let Placement::Placed(placed) = &produced.records[0] else { panic!("{produced:?}") };
            let position = (partition, placed.offset.expect("acks=all returns it"));
            assert_eq!(self.history().stored.insert(position, value), None, "{position:?}");
        }
    }

    /// Reads the committed offsets, as an operator does.
    async fn read_offsets(&self) {
        let known = self.known();
        match self.client.group_offsets("g").await {
            Ok(offsets) => {
                let mut history = self.history();
                for (partition, known) in &known {
                    if !offsets.iter().any(|offset| offset.partition == *partition) {
                        history.errors.push(format!("no committed offset for {partition}, after {known}"));
                    }
                }
                for offset in offsets {
                    history.add_committed(&known, offset.partition, offset.committed, "the group's offsets");
                }
            }
            Err(error) if error.problem().is_some_and(|problem| problem.code == ErrorCode::GroupNotFound) => {
                assert!(known.is_empty(), "the group was there: {known:?}");
            }
            Err(error) => self.add_error("reading offsets", &error),
        }
    }

    fn check(&self) {
        let history = self.history();
        assert_eq!(history.errors, [""; 0]);
    }
}

/// The tasks of the members. The first one is a static member.
struct Members {
    shared: Shared,
    tasks: JoinSet<()>,
    running: [Option<AbortHandle>; MEMBERS],
}

impl Members {
    fn start(&mut self, index: usize) {
        let instance_id = (index == 0).then(|| "named".to_owned());
        let member = self.tasks.spawn(self.shared.clone().consume(instance_id));
        if let Some(before) = self.running[index].replace(member) {
            before.abort();
        }
    }

    fn kill(&mut self, index: usize) {
        self.running[index].take().into_iter().for_each(|member| member.abort());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_record_is_missed_and_no_committed_offset_goes_back_under_kill_9() {
    let dir = TempDir::new().expect("a temporary directory");
    let port = ReservedPort::new();
    let mut server = Server::on_port(dir.path(), &port, FLAGS);
    server.levada(&["topic", "create", "t", "--partitions", "4", "--config", "segment.bytes=8192"]).ok();
    let client = Client::new(&server.url).expect("a valid address");
    let shared = Shared { client, history: Arc::default(), responses: Arc::new(Semaphore::new(0)) };
    let mut members = Members { shared: shared.clone(), tasks: JoinSet::new(), running: Default::default() };
    (0..MEMBERS).for_each(|index| members.start(index));
    let kills = quick_or_full(2, 5) * soak();
    for kill in 1..=kills {
        shared.responses.forget_permits(usize::MAX);
        let producing = tokio::spawn(shared.clone().produce(kill));
        // Between one and 13 responses, so that the kills hit different moments of a rebalance.
        let enough = u32::try_from(1 + kill * 7 % 13).expect("small");
        shared.responses.acquire_many(enough).await.expect("it stays open").forget();
        let index = usize::try_from(kill * 5 % 3).expect("small");
        match kill % 4 {
            // The broker is killed during the rebalance after a member has died or joined.
            0 => members.kill(index),
            1 => members.start(index),
            2 => (),
            _ => {
                members.kill(index);
                members.start((index + 1) % MEMBERS);
            }
        }
        shared.read_offsets().await;
        server.running.signal(rustix::process::Signal::KILL);
        drop(server);
        server = Server::on_port(dir.path(), &port, FLAGS);
        shared.read_offsets().await;
        for index in 0..MEMBERS {
            if members.running[index].is_none() {
                members.start(index);
            }
        }
        producing.await.expect("all is stored");
        shared.check();
    }
    let start = Instant::now();
    while !shared.history().is_all_read() {
        assert!(start.elapsed() < PATIENCE, "not all is read: {:?}", shared.known());
        shared.read_offsets().await;
        shared.check();
    }
    {
        let history = shared.history();
        assert_eq!(history.stored.len() as u64, kills * ROUND_RECORDS);
        assert_eq!(history.delivered, history.stored, "each acknowledged record was delivered unchanged");
        let limit = history.stored.len() as u64;
        assert!(history.repeats < limit, "too many repeated records: {} of {limit}", history.repeats);
    }
    members.tasks.shutdown().await;
    let (status, _) = server.terminate();
    assert!(status.success());
}
