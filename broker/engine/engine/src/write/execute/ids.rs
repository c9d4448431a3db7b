//! The broker's own transactional ids, for transactions of one request.

use std::ops::Deref;
use std::sync::Arc;

use levada_access_control::{Permit, PermitPool};
use levada_model::{NodeId, Principal, TransactionalId, limits};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

/// Ids that are used again and again, each by one request at a time. There are only as many as requests at the same
/// time. Their names distribute them over the coordinators.
pub(super) struct ExecuteIds {
    permits: PermitPool,
    free: Mutex<FreeNumbers>,
}

#[derive(Default)]
struct FreeNumbers {
    returned: Vec<usize>,
    /// The number of all ids.
    count: usize,
}

/// The id of one request. Without a key, no other request has it until this is dropped.
pub(super) struct ExecuteId {
    id: TransactionalId,
    ids: Arc<ExecuteIds>,
    number: Option<usize>,
    _permit: Permit,
}

impl Default for ExecuteIds {
    fn default() -> Self {
        Self {
            permits: PermitPool::new(limits::EXECUTE_AT_ONCE_MAX, "transactions of one request"),
            free: Mutex::default(),
        }
    }
}

impl ExecuteIds {
    /// The id for the principal's `Idempotency-Key`, or a free one. Waits while too many are in use.
    pub(super) async fn take(self: &Arc<Self>, node: NodeId, who: &Principal, key: Option<&str>) -> ExecuteId {
        let permit = self.permits.take(who).await;
        let (id, number) = match key {
            Some(key) => (id_for_key(who, key), None),
            None => {
                let number = self.free.lock().take();
                (numbered_id(node, number), Some(number))
            }
        };
        ExecuteId { id, ids: self.clone(), number, _permit: permit }
    }
}

impl FreeNumbers {
    fn take(&mut self) -> usize {
        self.returned.pop().unwrap_or_else(|| {
            self.count += 1;
            self.count - 1
        })
    }
}

impl Deref for ExecuteId {
    type Target = TransactionalId;

    fn deref(&self) -> &TransactionalId {
        &self.id
    }
}

impl Drop for ExecuteId {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            self.ids.free.lock().returned.push(number);
        }
    }
}

/// Each node has its own ids, so that nodes never wait for each other or fence each other.
fn numbered_id(node: NodeId, number: usize) -> TransactionalId {
    TransactionalId::new(&format!("__execute-{node}-{number}")).expect("a valid id")
}

fn id_for_key(who: &Principal, key: &str) -> TransactionalId {
    let mut hash = Sha256::new();
    for part in [who.as_str(), key] {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    let digest: String = hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
    TransactionalId::new(&format!("__execute-key-{digest}")).expect("a valid id")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test]
    async fn an_id_is_never_two_requests_and_comes_back() {
        let ids = Arc::new(ExecuteIds::default());
        let mut taken = Vec::new();
        for _ in 0..limits::EXECUTE_AT_ONCE_MAX {
            taken.push(ids.take(NodeId(1), &Principal::anonymous(), None).await);
        }
        let names: BTreeSet<_> = taken.iter().map(|id| (**id).clone()).collect();
        assert_eq!(names.len(), taken.len());
        let waiting = tokio::spawn({
            let ids = ids.clone();
            async move { ids.take(NodeId(1), &Principal::anonymous(), None).await.clone() }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished(), "all are in use");
        let freed = taken.swap_remove(7);
        let name = (*freed).clone();
        drop(freed);
        assert_eq!(waiting.await.expect("it gets one"), name);
        taken.clear();
        let mut again = BTreeSet::new();
        for _ in 0..limits::EXECUTE_AT_ONCE_MAX {
            taken.push(ids.take(NodeId(1), &Principal::anonymous(), None).await);
            again.insert(taken.last().expect("pushed").to_string());
        }
        assert_eq!(again.len(), taken.len());
        assert_eq!(
            again,
            names.iter().map(ToString::to_string).collect(),
            "there are no more than were needed at once"
        );
    }

    #[test]
    fn a_keys_id_is_its_principals_own() {
        let a = Principal::anonymous();
        let b = Principal::broker();
        assert_eq!(id_for_key(&a, "k"), id_for_key(&a, "k"));
        assert_ne!(id_for_key(&a, "k"), id_for_key(&b, "k"));
        assert_ne!(id_for_key(&a, "k"), id_for_key(&a, "l"));
        assert!(id_for_key(&a, "k").is_internal());
    }
}
