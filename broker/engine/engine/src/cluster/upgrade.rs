//! An upgrade that waits for the operator: which level the programs of the nodes have. The metadata cannot store that,
//! because the older version must still read them. Not here: the level with which a node registers
//! (`levada_membership`).

use std::collections::BTreeMap;
use std::time::Duration;

use levada_engine_errors::AdminError;
use levada_metadata::Command;
use levada_model::{CollectTree, FeatureLevel, NodeId};
use levada_node_context::Context;
use levada_peers::PeerCall;
use serde::{Deserialize, Serialize};

/// Longest wait for another node.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

/// Asks for the level of a node's program.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadProgramLevel;

impl PeerCall for ReadProgramLevel {
    const NAME: &'static str = "program-level";
    type Response = u32;
}

/// The levels of the programs that answer.
pub(crate) async fn program_levels(context: &Context) -> BTreeMap<NodeId, u32> {
    let answers = context.ask_others(&ReadProgramLevel, ANSWER_WAIT_MAX).await;
    let others = answers.into_iter().filter_map(|(node, level)| Some((node, level.ok()?)));
    others.chain([(context.node(), context.cluster.feature_level)]).collect_tree()
}

/// The command that gives the cluster the level of its newest program. None if it has that level.
pub(crate) async fn raise_command(context: &Context) -> Result<Option<Command>, AdminError> {
    // Read before the calls, so that an answer never counts for a later run of its node.
    let image = context.metadata.image();
    let programs = program_levels(context).await;
    let level = programs.values().copied().fold(0, u32::max);
    let mut nodes = Vec::new();
    for (node, known) in image.nodes.members().filter(|(_, known)| known.details.feature_level.number() < level) {
        if programs.get(&node) != Some(&level) {
            return Err(AdminError::NotUpgraded { node, level });
        }
        nodes.push((node, known.incarnation));
    }
    if nodes.is_empty() {
        return Ok(None);
    }
    Ok(Some(Command::RaiseLevel { level: FeatureLevel::new(level), nodes }))
}
