//! What a coordinator does for the workers of a queue. It gets no records: the worker's node reads those that were
//! locked.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use levada_coordinator::{Acknowledgement, Coordinator, Now, QueueReceive, QueueScope, RangeAcknowledgements, Step};
use levada_engine_errors::GroupError;
use levada_model::{GroupName, limits};
use levada_reads::{IDLE_READS_MIN, isolation_of};
use tokio::time::{Instant, timeout_at};

use super::outlines::{Obstacle, WantedOutline};
use crate::groups::{GroupCoordinator, NEWS_WAIT, Watched};
use crate::queue_types::{Outcomes, QueueResult, ReceiveReply, Refusals};
use crate::shards::Stepped;

/// How long one receive reads past records that must wait. The call must end before it counts as lost.
const SCAN_WAIT: Duration = Duration::from_millis(limits::LEADER_WAIT_MS / 2);

impl Outcomes {
    pub(crate) fn none() -> Self {
        Self::Receipts(Vec::new())
    }

    pub(crate) fn apply(self, machine: &mut Coordinator, now: Now, queue: &GroupName) -> Step<QueueResult<Refusals>> {
        let config = machine.queue_config(queue);
        let (lock_ms, allows_renew) = config.map(|config| (config.lock_ms, config.allows_renew)).unwrap_or_default();
        match self {
            Self::Receipts(receipts) => machine
                .acknowledge(now, queue, &receipts)
                .map(|refused| Ok(Refusals { receipts: refused?, partitions: Vec::new(), lock_ms })),
            Self::Ranges(lock, ranges, missing) => {
                let (allowed, forbidden): (Vec<_>, Vec<_>) =
                    ranges.into_iter().partition(|ranges| allows_renew || !renews(ranges));
                let finished = machine.finish_missing(now, queue, Some(lock), &missing);
                finished.and(machine.acknowledge_ranges(now, queue, lock, &allowed)).map(|((), results)| {
                    let refused =
                        allowed.iter().zip(results?).filter(|(_, result)| result.is_err()).map(|(ranges, _)| ranges);
                    let partitions = refused.chain(&forbidden).map(|ranges| ranges.partition).collect();
                    Ok(Refusals { receipts: Vec::new(), partitions, lock_ms })
                })
            }
        }
    }
}

impl GroupCoordinator {
    /// Applies the outcomes and locks records, usually in one batch. If `is_last`, the worker gets an empty result, so
    /// the leaders must confirm that there are no records.
    pub(crate) async fn receive(
        &self,
        queue: GroupName,
        mut outcomes: Outcomes,
        request: QueueReceive,
        is_last: bool,
    ) -> Result<QueueResult<ReceiveReply>, GroupError> {
        let mut refusals = None;
        let mut must_confirm = is_last;
        let mut receipts = Vec::new();
        let mut rounds_left = IDLE_READS_MIN;
        let scan_deadline = Instant::now() + SCAN_WAIT;
        let mut scanned = None;
        let result = loop {
            let mut obstacles = self.extend_outlines(&queue, &request.scope, request.max_records).await?;
            let outcomes = std::mem::replace(&mut outcomes, Outcomes::none());
            let step = self.step_without_waiting(|machine, now, _| {
                let step = outcomes.apply(machine, now, &queue).and(machine.receive(now, &queue, &request));
                step.map(|(refusals, delivery)| {
                    let is_empty = delivery.as_ref().is_ok_and(|delivery| delivery.runs.is_empty());
                    let wanted =
                        if is_empty { self.wanted_outlines(machine, &queue, &request.scope) } else { Vec::new() };
                    Ok((refusals?, delivery?, wanted))
                })
            });
            let Stepped { result, receipt, .. } = step.await?;
            receipts.push(receipt);
            let (refused, delivery, wanted) = match result {
                Ok(result) => result,
                Err(refusal) => break Err(refusal),
            };
            let first_refusals = refusals.take().unwrap_or(refused);
            let reached: u128 = wanted.iter().map(|outline| u128::from(outline.request.from.0)).sum();
            if scanned.replace(reached).is_none_or(|before| reached <= before) {
                rounds_left -= 1;
            } else if Instant::now() >= scan_deadline {
                rounds_left = 0;
            } else {
                // The scan must not outrun the disk.
                for receipt in receipts.drain(..) {
                    receipt.durable().await?;
                }
            }
            if delivery.runs.is_empty()
                && rounds_left > 0
                && self.may_find_more(&queue, &wanted, &mut obstacles, &mut must_confirm).await
            {
                refusals = Some(first_refusals);
                continue;
            }
            let failure = obstacles.into_iter().find_map(|obstacle| match obstacle {
                Obstacle::Failed(partition, error) if delivery.runs.is_empty() => Some((partition, error)),
                _ => None,
            });
            break Ok(ReceiveReply { refusals: first_refusals, delivery, failure });
        };
        // The coordinator may have been loaded again between two steps.
        for receipt in receipts {
            receipt.durable().await?;
        }
        Ok(result)
    }

    /// Returns about how many records receives could lock, up to `most`, as soon as there are any. Locks nothing, and
    /// returns 0 after a while.
    pub(crate) async fn wait_for_records(
        &self,
        queue: GroupName,
        scope: QueueScope,
        most: u64,
    ) -> Result<u64, GroupError> {
        let woken = Arc::default();
        let deadline = Instant::now() + NEWS_WAIT;
        let _watch = self.watches().register(&Watched::Queue(queue.clone()), &woken);
        while Instant::now() < deadline {
            let obstacles = self.extend_outlines(&queue, &scope, most).await?;
            let step = self.step_without_waiting(|machine, now, _| {
                let ready = machine.count_ready(now, &queue, &scope, most);
                ready.map(|ready| (ready, self.wanted_outlines(machine, &queue, &scope)))
            });
            let Stepped { result, receipt, .. } = step.await?;
            let mut wanted = match result {
                (Ok(0), wanted) => wanted,
                // The receive returns the refusal.
                (ready, _) => return Ok(ready.unwrap_or(1)),
            };
            wanted.retain(|wanted| wanted.request.spans_max > 0);
            let _waiters: Vec<_> = wanted
                .iter()
                .map(|WantedOutline { request, partition }| {
                    partition.waiters().register(isolation_of(&request.form), request.from, &woken)
                })
                .collect();
            let has_failed = obstacles.iter().any(|obstacle| matches!(obstacle, Obstacle::Failed(..)));
            let can_read = wanted
                .iter()
                .any(|outline| outline.has_more() && !outline.partition.is_loading_at(outline.request.from));
            if has_failed || !can_read {
                // The caller asks again with or without news.
                let _ = timeout_at(deadline, woken.notified()).await;
            } else {
                // A scan past records that must wait must not outrun the disk.
                receipt.durable().await?;
            }
        }
        Ok(0)
    }

    /// Returns whether a retry of an empty receive may find records. Waits for object storage, and once for the
    /// leaders.
    async fn may_find_more(
        &self,
        queue: &GroupName,
        wanted: &[WantedOutline],
        obstacles: &mut Vec<Obstacle>,
        must_confirm: &mut bool,
    ) -> bool {
        match obstacles.first() {
            Some(Obstacle::Failed(..)) => return false,
            Some(Obstacle::Loading(loading)) => {
                loading.partition.wait_for_load(loading.request.from).await;
                return true;
            }
            None => {}
        }
        if !wanted.iter().any(WantedOutline::has_more) && std::mem::take(must_confirm) {
            let refreshed = wanted.iter().filter(|wanted| wanted.is_exhausted()).map(|wanted| async {
                let error = wanted.partition.refresh().await.err();
                let obstacle = error.map(|error| Obstacle::Failed(wanted.partition.index(), error.into()));
                self.note_obstacle(queue, wanted.request.partition, obstacle.as_ref());
                obstacle
            });
            obstacles.extend(join_all(refreshed).await.into_iter().flatten());
        }
        wanted.iter().any(WantedOutline::has_more)
    }
}

fn renews(acknowledgements: &RangeAcknowledgements) -> bool {
    acknowledgements.ranges.iter().any(|(_, kind)| matches!(kind, Acknowledgement::Extend { .. }))
}
