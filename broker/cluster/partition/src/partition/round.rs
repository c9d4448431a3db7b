//! A round: one log thread writes the small appends of many partitions, and makes them durable with one sync of the
//! journal.
//!
//! It holds all their logs from the write to the results, as an owner holds one. It never waits for a log, and leaves
//! to other threads whatever may need a sync of its own. Not here: when a round begins (`log_threads`).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_log::{Batch, PartitionLog};
use parking_lot::{MappedMutexGuard, MutexGuard};

use super::following::WrittenReply;
use super::owner::{PanicGuard, WrittenGroup};
use crate::log_threads::Job;
use crate::{LogDirectory, Partition};

/// A larger group syncs its own segment: the journal would double its bytes, and spare little.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// A partition of a round, whose log is held.
struct Member<'a> {
    partition: &'a Arc<Partition>,
    log: MappedMutexGuard<'a, PartitionLog>,
    work: Work,
}

/// What a member has written.
enum Work {
    /// A group of appends, or `None` if no append waited or all were rejected.
    Group(Option<WrittenGroup>),
    Reply(Option<WrittenReply>),
}

/// Runs the jobs, with one sync of the journal if `is_shared`, else each with a sync of its segment.
pub(crate) fn store_round(directory: &LogDirectory, jobs: Vec<(Arc<Partition>, Job)>, is_shared: bool) {
    let (partitions, jobs): (Vec<_>, Vec<_>) = jobs.into_iter().unzip();
    let _guards: Vec<_> = partitions.iter().map(|partition| PanicGuard(partition)).collect();
    let mut members = Vec::with_capacity(jobs.len());
    for (partition, job) in partitions.iter().zip(jobs) {
        match partition.join_round(job) {
            Ok(member) => members.push(member),
            Err(job) => directory.run_queue().schedule_alone(partition.clone(), job),
        }
    }
    if let Some(journal) = directory.journal()
        && is_shared
    {
        let logs = members.iter_mut().map(|Member { log, work, .. }| (&mut **log, work.batches()));
        if PartitionLog::sync_together(journal, logs.collect()) {
            directory.counters().syncs.add(1);
        }
    }
    members.into_iter().for_each(Member::complete);
}

impl Partition {
    /// Whether a job is one for a round, as far as that is known without the log.
    pub(crate) fn is_for_round(&self, job: &Job) -> bool {
        self.may_use_journal()
            && match job {
                Job::Append => self.queue.lock().extent().0 <= SMALL_BYTES_MAX,
                Job::StoreReply(reply) => reply.plain_bytes().is_some_and(|bytes| bytes <= SMALL_BYTES_MAX),
                Job::WriteBack(_) | Job::Settle => false,
            }
    }

    /// Whether a job is only an append that waits for another one.
    pub(crate) fn waits_for_next(&self, job: &Job) -> bool {
        matches!(job, Job::Append) && self.queue.lock().waits_for_next()
    }

    /// Whether its segment has records that are not synced. Then a sync of the journal is cheaper than its own.
    pub(crate) fn is_dirty(&self) -> bool {
        self.dirty.load(Ordering::Acquire)
    }

    /// The records of a `page-cache` topic are not in the journal, so the end of a transaction syncs their segment.
    fn may_use_journal(&self) -> bool {
        !self.page_cache.load(Ordering::Acquire) && self.directory.journal().is_some_and(|journal| journal.is_ready())
    }

    /// Takes the log and writes what the job has. Returns the job if it would delay the round.
    fn join_round(self: &Arc<Self>, job: Job) -> Result<Member<'_>, Job> {
        let log = self.log.try_lock().and_then(|log| MutexGuard::try_map(log, Option::as_mut).ok());
        let Some(mut log) = log else { return Err(job) };
        if !self.may_use_journal() {
            return Err(job);
        }
        let work = match job {
            Job::Append => {
                let mut queue = self.queue.lock();
                let (size_bytes, offsets) = queue.extent();
                // After a panic, the queue may be empty.
                if queue.len() == 0 || size_bytes > SMALL_BYTES_MAX || self.may_sync_to_write(&log, size_bytes, offsets)
                {
                    return Err(job);
                }
                let group = self.take_from(&mut queue).expect("appends wait");
                drop(queue);
                Work::Group(self.write_group(Some(&mut log), group))
            }
            Job::StoreReply(reply)
                if reply.plain_bytes().is_some_and(|bytes| !self.may_sync_to_write(&log, bytes, 0)) =>
            {
                Work::Reply(self.write_reply(&mut log, *reply))
            }
            Job::StoreReply(_) | Job::WriteBack(_) | Job::Settle => return Err(job),
        };
        Ok(Member { partition: self, log, work })
    }
}

impl Member<'_> {
    fn complete(self) {
        let Self { partition, mut log, work } = self;
        match work {
            Work::Group(group) => {
                if let Some(group) = group {
                    partition.complete_group(&mut log, group);
                    partition.prepare_next(&mut log);
                }
                drop(log);
                if partition.has_more() {
                    // No thread is woken for it: this one takes the next job when the round ends.
                    partition.directory.run_queue().push(partition.clone(), Job::Append);
                }
            }
            Work::Reply(Some(reply)) => partition.complete_reply(&mut log, reply),
            Work::Reply(None) => (),
        }
    }
}

impl Work {
    fn batches(&self) -> &[Batch] {
        match self {
            Self::Group(group) => group.as_ref().map_or(&[], WrittenGroup::batches),
            Self::Reply(reply) => reply.as_ref().map_or(&[], WrittenReply::batches),
        }
    }
}
