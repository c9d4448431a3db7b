//! Finds the uses of a module, and checks a version for those that follow the active one. Not here: the change itself.

use std::collections::BTreeSet;

use levada_extension::{ModuleConfigError, ModuleVersion, ModuleWorld};
use levada_metadata::{Image, ModuleUse, module_uses, topic_modules};
use levada_model::{CollectTree, ModuleName, ModuleRef, ProcessorName, TopicConfig};
use levada_running_coordinators::AssignorVote;

/// A use that follows the active version, and its config.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Follower {
    by: ModuleUse,
    config: String,
    pub(super) world: ModuleWorld,
}

impl Follower {
    fn new(by: ModuleUse, config: &str, world: ModuleWorld) -> Self {
        Self { by, config: config.to_owned(), world }
    }
}

/// The processor, if the use is its aggregator or its stateful module.
pub(super) fn processor_with_state(follower: &Follower) -> Option<ProcessorName> {
    match &follower.by {
        ModuleUse::Processor(name) if matches!(follower.world, ModuleWorld::Aggregator | ModuleWorld::Stateful) => {
            Some(name.clone())
        }
        _ => None,
    }
}

pub(super) fn check_follower(
    Follower { config, world, .. }: &Follower,
    version: &dyn ModuleVersion,
) -> Result<(), ModuleConfigError> {
    match world {
        ModuleWorld::Partitioner => version.partitioner(config).map(drop),
        ModuleWorld::Aggregator => version.aggregator(config).map(drop),
        ModuleWorld::Stateful => version.stateful(config).map(drop),
        ModuleWorld::Transform => version.transform(config).map(drop),
        ModuleWorld::Assignor => version.assignor("module", config).map(drop),
    }
}

/// All uses that follow a module's active version.
pub(super) fn followers(image: &Image, votes: &[AssignorVote], name: &ModuleName) -> BTreeSet<Follower> {
    let mut followers = BTreeSet::new();
    for (topic, image) in &image.topics {
        if !topic_modules(&image.config).any(|(_, module)| follows(&module, name)) {
            continue;
        }
        // The settings were checked when they were stored.
        let Ok(config) = TopicConfig::new(&image.config) else { continue };
        let partitioner =
            config.partitioner.map(|named| (ModuleUse::Partitioner(topic.clone()), ModuleWorld::Partitioner, named));
        let validator =
            config.validator.map(|named| (ModuleUse::Validator(topic.clone()), ModuleWorld::Transform, named));
        let named = partitioner.into_iter().chain(validator).filter(|(.., named)| follows(&named.module, name));
        followers.extend(named.map(|(by, world, named)| Follower { by, config: named.config, world }));
    }
    for (processor, image) in &image.processors {
        let steps = image.spec.configs_of(name).map(|config| (config, ModuleWorld::Transform));
        let world = if image.spec.stateful().is_some() { ModuleWorld::Stateful } else { ModuleWorld::Aggregator };
        let aggregator = image.spec.aggregator().filter(|(module, _)| follows(module, name));
        for (config, world) in steps.chain(aggregator.map(|(_, config)| (config, world))) {
            followers.insert(Follower::new(ModuleUse::Processor(processor.clone()), config, world));
        }
    }
    for (inlet, row) in &image.inlets {
        if let Some((module, config)) = &row.decoder
            && follows(module, name)
        {
            followers.insert(Follower::new(ModuleUse::Inlet(inlet.clone()), config, ModuleWorld::Transform));
        }
    }
    for (queue, webhook) in &image.webhooks {
        for (_, config) in webhook.modules().filter(|(module, _)| follows(module, name)) {
            followers.insert(Follower::new(ModuleUse::Webhook(queue.clone()), config, ModuleWorld::Transform));
        }
    }
    for vote in votes.iter().filter(|vote| follows(&vote.module, name)) {
        followers.insert(Follower::new(ModuleUse::Assignor(vote.group.clone()), &vote.config, ModuleWorld::Assignor));
    }
    followers
}

fn follows(module: &ModuleRef, name: &ModuleName) -> bool {
    module.name == *name && module.version.is_none()
}

/// The uses of all versions of a module.
pub(super) fn used_by(image: &Image, votes: &[AssignorVote], name: &ModuleName) -> Vec<ModuleUse> {
    let metadata = module_uses(image).filter(|(module, _)| module.name == *name).map(|(_, by)| by);
    let votes = votes.iter().filter(|vote| vote.module.name == *name);
    let groups = votes.map(|vote| ModuleUse::Assignor(vote.group.clone()));
    metadata.chain(groups).collect_tree::<BTreeSet<_>>().into_iter().collect()
}
