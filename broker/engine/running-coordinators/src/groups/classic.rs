//! Whether a group of Kafka's classic protocol uses its assignor. Not here: how it does (`levada_coordinator`).

use levada_coordinator::{ClassicView, MODULE_PROTOCOLS, split_vote};
use levada_model::{Feature, ModuleRef, OlderNode};
use thiserror::Error;

use super::Groups;

/// A group whose members use Kafka's classic protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicGroup {
    /// The protocol that the members have chosen, such as `range`.
    pub protocol: String,
    /// Why no module can assign its partitions, whether or not one is set.
    pub module_obstacle: Option<AssignorObstacle>,
    /// The assignor that is set for the group, if it has no effect.
    pub unused_assignor: Option<UnusedAssignor>,
}

/// Why the leader of a classic group assigns the partitions.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AssignorObstacle {
    /// The members have their own rules, as those of Kafka Streams do.
    #[error(
        "the members use the classic protocol {protocol:?} of the type {protocol_type:?}, but a module can replace only \
         the consumer protocols {}",
        MODULE_PROTOCOLS.join(", ")
    )]
    Protocol { protocol_type: String, protocol: String },
    /// The assignor is not a module.
    #[error("members of the classic protocol choose among the built-in assignors in their own configuration")]
    BuiltIn,
    /// The cluster is being upgraded.
    #[error(transparent)]
    OlderNode(OlderNode),
}

/// The assignor that is set for a classic group has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the assignor {assignor} is not used: {obstacle}")]
pub struct UnusedAssignor {
    /// The assignor, without its config.
    pub assignor: String,
    pub obstacle: AssignorObstacle,
}

impl Groups {
    /// Completes what the coordinator knows about a classic group.
    pub fn classic_group(&self, view: ClassicView) -> ClassicGroup {
        let module_obstacle = if view.has_module_protocol() {
            let image = self.context.metadata.image();
            image.nodes.require(Feature::ClassicAssignors).err().map(AssignorObstacle::OlderNode)
        } else {
            Some(AssignorObstacle::Protocol { protocol_type: view.protocol_type, protocol: view.protocol.clone() })
        };
        let unused_assignor = view.setting.and_then(|setting| {
            let (name, _) = split_vote(&setting);
            let is_module = ModuleRef::in_setting(name).is_some();
            let obstacle = if is_module { module_obstacle.clone()? } else { AssignorObstacle::BuiltIn };
            Some(UnusedAssignor { assignor: name.to_owned(), obstacle })
        });
        ClassicGroup { protocol: view.protocol, module_obstacle, unused_assignor }
    }
}
