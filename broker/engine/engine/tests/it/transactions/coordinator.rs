//! Coordinators of transactions: epochs, outcomes and restarts.

mod execute;
mod failures;
mod life;
pub(super) mod operators;
mod restarts;

use levada_engine::{
    Engine, Idempotence, ProduceError, ProduceRequest, Producer, StoreError, TransactionError, TransactionHandle,
    TransactionOffset, TransactionOffsets, TransactionOutcome,
};
use levada_harness::{Bench, all, group, me, name, p, request, to};
use levada_model::{Offset, TransactionalId};

use super::{ABORT, COMMIT};
use crate::groups::pass;

/// Time-out of the transactions of the tests, in milliseconds.
const TIMEOUT_MS: i64 = 10_000;

pub(crate) fn id(text: &str) -> TransactionalId {
    TransactionalId::new(text).expect("a transactional id")
}

async fn try_start(engine: &Engine, of: &str) -> Result<Producer, TransactionError> {
    engine.init_transactional_producer(&me(), &id(of), TIMEOUT_MS.cast_unsigned()).await
}

pub(crate) async fn start(engine: &Engine, of: &str) -> Producer {
    try_start(engine, of).await.expect("it starts")
}

pub(crate) async fn try_begin(engine: &Engine, producer: Producer) -> Result<TransactionHandle, TransactionError> {
    engine.begin_transaction(&me(), producer.id, producer.epoch).await
}

pub(crate) async fn begin(engine: &Engine, producer: Producer) -> TransactionHandle {
    try_begin(engine, producer).await.expect("it begins")
}

/// Stores values in partition 0.
async fn try_send(
    engine: &Engine,
    transaction: TransactionHandle,
    topic: &str,
    values: &[&str],
) -> Result<(), TransactionError> {
    let once = Idempotence::Transaction { transaction, sequence: None };
    let records = values.iter().map(|value| to(0, value)).collect();
    let produced = engine.produce(&me(), &name(topic), ProduceRequest { once, ..request(records) }).await;
    let produced = match produced {
        Err(ProduceError::Transaction(error)) => return Err(*error),
        other => other.expect("the request is taken"),
    };
    for placed in produced.records {
        if let Err(fault) = placed {
            match std::sync::Arc::into_inner(fault) {
                Some(StoreError::Transaction(error)) => return Err(*error),
                other => panic!("{other:?}"),
            }
        }
    }
    Ok(())
}

pub(crate) async fn send(engine: &Engine, transaction: TransactionHandle, topic: &str, values: &[&str]) {
    try_send(engine, transaction, topic, values).await.expect("stored");
}

pub(crate) async fn end(
    engine: &Engine,
    transaction: TransactionHandle,
    outcome: TransactionOutcome,
) -> Result<Producer, TransactionError> {
    engine.end_transaction(&me(), transaction, outcome).await
}

pub(crate) async fn commit(engine: &Engine, transaction: TransactionHandle) -> Producer {
    end(engine, transaction, COMMIT).await.expect("committed")
}

pub(crate) async fn abort(engine: &Engine, transaction: TransactionHandle) -> Producer {
    end(engine, transaction, ABORT).await.expect("aborted")
}

/// Offsets of a group that has no members.
pub(crate) fn offsets_of(of: &str, topic: &str, offset: u64) -> TransactionOffsets {
    let offset = TransactionOffset { topic: name(topic), partition: p(0), offset: Offset(offset) };
    TransactionOffsets { group: group(of), member_id: None, offsets: vec![offset] }
}

/// The offset that a group has committed in partition 0 of its one topic.
pub(crate) async fn committed(engine: &Engine, of: &str) -> Option<u64> {
    let offsets = engine.group_offsets(&me(), &group(of)).await.ok()?;
    offsets.first().map(|offset| offset.committed.0)
}

/// The committed values of partition 0.
pub(crate) async fn read(engine: &Engine, topic: &str) -> Vec<String> {
    all(engine, topic, 0, 0).await.into_iter().map(|(_, value)| value).collect()
}

/// Ids of the transactions that are open or being ended.
pub(crate) async fn open_ids(engine: &Engine) -> Vec<String> {
    let views = engine.transactions(&me(), None, 1_000).await.expect("a list").transactions;
    views.into_iter().map(|view| view.transactional_id.to_string()).collect()
}
