//! A client that writes with idempotency keys, and a group that reads its records while members come and go.
//!
//! Each record is stored once. The group skips none, and gets none again after its commit was acknowledged.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{
    AlterTopic, CommitWhat, Engine, GroupCursor, GroupError, GroupFetch, GroupFetched, Idempotence, JoinGroup,
    ProduceRequest,
};
use levada_harness::{Cluster, all, create, eventually, me, name, p, pass, random_seed, record, request, values};
use levada_history::{Dice, Refusal};
use levada_model::{MemberId, PartitionIndex};
use parking_lot::Mutex;

use super::Load;
use super::clients::RandomNodes;
use crate::groups::{group, joining};
use crate::history::client::{Engines, of_group, offsets};

/// The name of the topic and of the group.
pub(super) const KEYED: &str = "keyed";
/// The topic begins with one partition, and grows at random moments.
const PARTITIONS: u32 = 4;
/// Shorter than many faults, so that members lose their partitions without notice.
const SESSION_MS: u64 = 3_000;

pub(super) struct Consumers {
    nodes: RandomNodes,
    /// What any member has received, by offset.
    received: Mutex<BTreeMap<PartitionIndex, Vec<(u64, String)>>>,
    /// The highest acknowledged commits.
    committed: Mutex<BTreeMap<PartitionIndex, u64>>,
}

impl Consumers {
    pub(super) async fn create(cluster: &Arc<Cluster>) -> Self {
        create(&cluster.node(1), KEYED, 1, &[]).await;
        Self { nodes: RandomNodes::new(cluster), received: Mutex::default(), committed: Mutex::default() }
    }

    /// Ends when the load is stopped and the group has committed all records.
    pub(super) async fn run(self, load: &Load) {
        tokio::select! {
            biased;
            () = async { self.check(tokio::join!(self.write(load), self.grow()).0).await } => {}
            _ = async { tokio::join!(self.consume(), self.consume()) } => {}
        }
    }

    /// Returns the values of all requests. Each request has a record with a key and one without.
    async fn write(&self, load: &Load) -> Vec<String> {
        let mut written = Vec::new();
        while !load.is_stopped() {
            let [first, second] = [0, 1].map(|index| (written.len() + index).to_string());
            let once = Idempotence::Key { key: first.clone(), body_digest: [7; 32] };
            let both = &ProduceRequest { once, ..request(vec![record(&first, &first), record("", &second)]) };
            let stored = self.nodes.until_answered(|engine| async move {
                offsets(engine.produce(&me(), &name(KEYED), both.clone()).await)
            });
            stored.await.expect("the request is valid");
            written.extend([first, second]);
            pass(Duration::from_millis(400)).await;
        }
        written
    }

    async fn grow(&self) {
        let mut dice = Dice::new(random_seed());
        for count in 2..=PARTITIONS {
            pass(Duration::from_millis(dice.below(6_000) as u64)).await;
            let grown = self.nodes.until_answered(|engine| async move {
                let topic = engine.describe_topic(&me(), &name(KEYED)).map_err(|_| Refusal::Later)?;
                if topic.partition_count >= count {
                    return Ok(());
                }
                // Without the version, a late try would make the topic smaller again.
                let more =
                    AlterTopic { partitions: Some(count), if_version: Some(topic.version), ..AlterTopic::default() };
                engine.alter_topic(&me(), &name(KEYED), more).await.map(drop).map_err(|_| Refusal::Unknown)
            });
            grown.await.expect("no error is final");
        }
    }

    async fn check(&self, mut written: Vec<String>) {
        eventually("the group has committed all", async || {
            self.committed.lock().values().sum::<u64>() >= written.len() as u64
        })
        .await;
        let engine = self.nodes.cluster.node(self.nodes.cluster.other_than(&[]));
        let mut stored = Vec::new();
        for partition in 0..PARTITIONS {
            let records = all(&engine, KEYED, partition, 0).await;
            assert_eq!(*self.received.lock().entry(p(partition)).or_default(), records);
            stored.extend(records.into_iter().map(|(_, value)| value));
        }
        stored.sort();
        written.sort();
        assert_eq!(stored, written, "each record is stored once");
    }

    /// Runs one member after another, for ever.
    async fn consume(&self) {
        let mut dice = Dice::new(random_seed());
        loop {
            let ended = self.run_member(&mut dice).await;
            assert_matches!(ended, Ok(()) | Err(Refusal::Fenced), "a member of the group: {ended:?}");
        }
    }

    async fn run_member(&self, dice: &mut Dice) -> Result<(), Refusal> {
        let join = &JoinGroup { session_timeout_ms: SESSION_MS, rebalance_timeout_ms: SESSION_MS, ..joining(&[KEYED]) };
        let joined = self.nodes.until_answered(|engine| async move {
            engine.join_group(&me(), &group(KEYED), join.clone()).await.map_err(of_member)
        });
        let member = &joined.await?.member_id;
        let mut cursor = None;
        while !dice.falls(5) {
            let fetched = self.nodes.until_answered(|engine| self.fetch(engine, member, cursor.clone())).await?;
            if dice.falls(70) {
                self.nodes.until_answered(|engine| self.commit(engine, member, fetched.clone())).await?;
            }
            cursor = Some(fetched);
        }
        let left = self.nodes.until_answered(|engine| async move {
            engine.leave_group(&me(), &group(KEYED), member).await.map_err(of_member)
        });
        left.await
    }

    async fn fetch(
        &self,
        engine: Engine,
        member: &MemberId,
        cursor: Option<GroupCursor>,
    ) -> Result<GroupCursor, Refusal> {
        let committed = self.committed.lock().clone();
        let fetch = GroupFetch { cursor, max_records: 10, max_bytes: 1 << 20, wait: RandomNodes::READ_WAIT };
        let GroupFetched { parts, resets, cursor, .. } =
            engine.fetch_group(&me(), &group(KEYED), member, fetch).await.map_err(of_member)?;
        assert_eq!(resets, [], "no record is lost");
        for part in parts {
            let partition = part.fetched.partition;
            let mut received = self.received.lock();
            let received = received.entry(partition).or_default();
            for record @ (offset, _) in values(&part.fetched) {
                assert!(committed.get(&partition) <= Some(&offset), "{partition}/{offset} came after {committed:?}");
                if offset == received.len() as u64 {
                    received.push(record);
                } else {
                    assert_eq!(received.get(offset as usize), Some(&record), "none is skipped, and none changes");
                }
            }
        }
        Ok(cursor)
    }

    async fn commit(&self, engine: Engine, member: &MemberId, cursor: GroupCursor) -> Result<(), Refusal> {
        let result = match engine.commit_member(&me(), &group(KEYED), member, CommitWhat::Cursor(cursor)).await {
            Ok(result) | Err(GroupError::IllegalGeneration(result)) => result,
            Err(error) => return Err(of_member(error)),
        };
        let mut committed = self.committed.lock();
        for (_, partition, offset) in result.committed {
            let highest = committed.entry(partition).or_default();
            *highest = offset.0.max(*highest);
        }
        Ok(())
    }
}

fn of_member(error: GroupError) -> Refusal {
    match error {
        GroupError::UnknownMember(_) => Refusal::Fenced,
        other => of_group(&other),
    }
}
