//! Errors of the cluster, which any operation can have, and errors of the changes that operators request.

use levada_api::{ErrorCode, Problem};
use levada_engine::AdminError;
use levada_model::{ClusterCause, ClusterError};

use super::{denied, effect, fenced};
use crate::response::ProblemResponse;

/// The cluster cannot serve a request now.
pub(crate) fn problem(error: &ClusterError) -> Problem {
    let code = match error.cause {
        ClusterCause::NoLeader => ErrorCode::NoLeader,
        ClusterCause::LeaderMoved => ErrorCode::LeaderMoved,
        ClusterCause::LeaderSettling => ErrorCode::LeaderSettling,
        ClusterCause::NotEnoughReplicas => ErrorCode::NotEnoughReplicas,
        ClusterCause::NoQuorum => ErrorCode::NoQuorum,
        ClusterCause::NodeUnreachable => ErrorCode::NodeUnreachable,
    };
    Problem::new(code, error.to_string()).effect(effect(error.possible))
}

impl From<AdminError> for ProblemResponse {
    fn from(error: AdminError) -> Self {
        let detail = error.to_string();
        Self(match error {
            AdminError::Denied(error) => denied(&error),
            AdminError::Cluster(error) => problem(&error),
            AdminError::NoNode(_) => Problem::new(ErrorCode::NodeNotFound, detail),
            AdminError::NoTopic(_) => Problem::new(ErrorCode::TopicNotFound, detail),
            AdminError::NoPartition(..) => Problem::new(ErrorCode::PartitionNotFound, detail),
            AdminError::InvalidReplicas(_) | AdminError::NotReassigning(..) => {
                Problem::new(ErrorCode::InvalidReplicas, &detail).at("/replicas", detail)
            }
            AdminError::NodeNeeded(_) => Problem::new(ErrorCode::NodeInUse, detail),
            AdminError::RebalanceBlocked(_) => Problem::new(ErrorCode::RebalanceBlocked, detail),
            AdminError::NotUpgraded { .. } => Problem::new(ErrorCode::UpgradePending, detail),
            AdminError::Fenced(error) => fenced(&error, detail),
        })
    }
}
