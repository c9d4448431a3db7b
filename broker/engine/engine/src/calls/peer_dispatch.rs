//! Which part of the engine answers which call of another node. Not here: what the calls do.

use levada_access_control::LoginMode;
use levada_node_context::CatchUp;
use levada_peers::{PeerCall, PeerMessage, PeerRejection};
use levada_reads::ReadOutline;
use levada_replicas::FetchCall;
use levada_running_coordinators::{GroupKind, GroupSelection, LeaderEpochs, ReadOutlooks, ShardCall, TransactionKind};
use levada_threads::boxed;
use levada_topic_catalog::{KeyLockCall, PartitionCalls, WatchMarks};

use super::access::IsLoginOff;
use super::login::TakeLoginCode;
use crate::background::compaction::{CompactReplicas, CompactionStates, HasCompacted};
use crate::background::tier::{ReadFailedUploads, RepairTier, UploadTail, UploadTo};
use crate::cluster::upgrade::ReadProgramLevel;
use crate::cluster::{Heartbeat, Ping, ReadClock, ReadLinks, ReplicaSizes, ReportDisk};
use crate::engine::Engine;
use crate::services::service::BackupStep;
use crate::topics::PlacedByKafka;

impl Engine {
    /// Answers a call of another node. The transport has checked that the caller may make such calls.
    ///
    /// The future may be dropped at any await, and a call may arrive after its retry.
    ///
    /// # Errors
    /// When the call was not run. A call that ran and failed has its error in the response.
    #[boxed]
    pub async fn serve_peer(&self, name: &str, message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
        let parts = &self.parts;
        let context = &parts.context;
        let peers = &context.peers;
        match name {
            _ if name.starts_with("quorum-") => Box::pin(parts.membership.serve(name, message)).await,
            // A node is live while it opens its logs.
            Heartbeat::NAME => peers.serve(message, |call: Heartbeat| parts.heartbeats.receive(call)).await,
            Ping::NAME => peers.serve(message, |Ping| async {}).await,
            ReadLinks::NAME => peers.serve(message, |ReadLinks| async { parts.links.report() }).await,
            ReadClock::NAME => peers.serve(message, |ReadClock| async { parts.clocks.report() }).await,
            ReportDisk::NAME => {
                let disks = &context.disks;
                peers.serve(message, |ReportDisk { node, disk }| async move { disks.note_other(node, disk) }).await
            }
            IsLoginOff::NAME => {
                peers.serve(message, |IsLoginOff| async { context.access.mode == LoginMode::Off }).await
            }
            _ if !context.is_ready() => Err(PeerRejection::NotReady),
            PartitionCalls::NAME => {
                peers.serve_with_parts(message, |request| context.catalog.serve_partitions(request)).await
            }
            TakeLoginCode::NAME => {
                let access = &context.access;
                peers.serve(message, |TakeLoginCode(code)| async move { access.remove_login_code(code.expose()) }).await
            }
            CompactReplicas::NAME => peers.serve(message, |call| parts.compaction.serve_compact(call)).await,
            CompactionStates::NAME => peers.serve(message, |call| parts.compaction.serve_states(call)).await,
            HasCompacted::NAME => peers.serve(message, |call: HasCompacted| async move { call.answer(context) }).await,
            WatchMarks::NAME => peers.serve(message, |call| context.catalog.serve_watch(call)).await,
            KeyLockCall::NAME => peers.serve(message, |call| context.catalog.routes().key_locks.serve(call)).await,
            CatchUp::NAME => peers.serve(message, |CatchUp| context.catch_up()).await,
            FetchCall::NAME => {
                peers
                    .serve_with_parts(message, |request| parts.replicas.serve_fetch(request.call, context.catch_up()))
                    .await
            }
            ShardCall::<GroupKind>::NAME => peers.serve(message, |call| parts.groups.shards().serve_peer(call)).await,
            ShardCall::<TransactionKind>::NAME => {
                peers.serve(message, |call| parts.transactions.shards().serve_peer(call)).await
            }
            GroupSelection::NAME => {
                peers.serve(message, |call: GroupSelection| async move { parts.groups.activity_here(&call) }).await
            }
            ReadOutlooks::NAME => peers.serve(message, |call| parts.groups.serve_outlooks(call)).await,
            ReadOutline::NAME => {
                peers
                    .serve(message, |call: ReadOutline| {
                        let partition = context.partition_at(call.partition);
                        call.serve(partition)
                    })
                    .await
            }
            LeaderEpochs::NAME => peers.serve(message, |call: LeaderEpochs| async move { call.answer(context) }).await,
            ReadProgramLevel::NAME => {
                peers.serve(message, |ReadProgramLevel| async { context.cluster.feature_level }).await
            }
            ReplicaSizes::NAME => peers.serve(message, |call: ReplicaSizes| async move { call.answer(context) }).await,
            PlacedByKafka::NAME => {
                peers.serve(message, |call: PlacedByKafka| async move { call.answer(context) }).await
            }
            UploadTo::NAME => peers.serve(message, |call| async move { parts.uploader.request(&call) }).await,
            ReadFailedUploads::NAME => {
                peers.serve(message, |ReadFailedUploads| async { parts.uploader.failed_here() }).await
            }
            RepairTier::NAME => {
                peers.serve(message, |call| async move { parts.uploader.serve_repair(&call).await }).await
            }
            UploadTail::NAME => {
                peers.serve(message, |call| async move { parts.uploader.serve_tail(&call).await }).await
            }
            BackupStep::NAME => peers.serve(message, |step| parts.service.follow_backup(step)).await,
            _ => parts.service.serve_peer(name, message).await,
        }
    }
}
