//! What each command does to the image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_model::{
    LeaderEpoch, ModuleName, ModuleRef, Offset, PartitionIndex, Principal, ProcessorName, ProducerId, TopicId,
    TopicName, limits,
};
use serde_json::Value;

use crate::cycle::find_refused_cycle;
use crate::image::REPLICATION_FACTOR;
use crate::replicas::NewReplicas;
use crate::sql::declare;
use crate::{
    Applied, Command, Image, ModuleImage, ModuleVersionImage, ProcessorImage, ProcessorSpec, Refusal, Stage,
    StateLayout, TopicImage, TrialImage, module_uses, topic_modules,
};

impl Image {
    /// Applies a command.
    ///
    /// # Errors
    /// When the state does not allow it; the image does not change.
    pub fn apply(&mut self, command: &Command) -> Result<Applied, Refusal> {
        let look_ups = self.results_of_look_ups();
        let applied = self.apply_with(command, false)?;
        // The warning of a lookup that does not wait ends with the upgrade, but its rows stay.
        if !look_ups.is_empty() && self.nodes.is_upgraded() {
            self.mark_ended_look_ups(&look_ups);
        }
        if command.can_delete_definition() {
            self.release_deleted_members();
        }
        Ok(applied)
    }

    /// `is_spread` says whether the command is within a [`Command::Spread`].
    fn apply_with(&mut self, command: &Command, is_spread: bool) -> Result<Applied, Refusal> {
        match command {
            Command::Spread(command) => self.apply_with(command, true),
            &Command::CreateTopic { ref name, id, partitions, ref config, follows_confluent, ref assignments } => {
                let topic = TopicImage::new(id, config.clone(), follows_confluent);
                self.create(name, topic, partitions, NewReplicas { assignments, is_spread })
            }
            Command::AlterTopic { name, if_version, partitions, config, assignments } => {
                self.alter(name, *if_version, *partitions, config, NewReplicas { assignments, is_spread })
            }
            Command::DropPartitions { name, id, ends } => self.drop_partitions(name, *id, ends),
            Command::DeleteTopic { name } => {
                self.release_table(name)?;
                let topic = self.topics.remove(name).ok_or_else(|| Refusal::NotFound(name.clone()))?;
                self.deletions.insert(topic.id, name.clone());
                self.remove_stored(topic.id);
                self.results.remove(name);
                Ok(Applied::Done)
            }
            Command::ForgetDeletion { id } => {
                self.deletions.remove(id);
                Ok(Applied::Done)
            }
            Command::TakeProducerIds { count } => {
                let first = self.next_producer_id;
                self.next_producer_id = ProducerId(first.0 + i64::from(*count));
                Ok(Applied::ProducerIds { first })
            }
            Command::PutModule { name, owner, version, activate } => self.put_module(name, owner, version, *activate),
            Command::ActivateModule { name, version } => {
                let mut module = ModuleImage::clone(&*self.module(name)?);
                if module.version(*version).is_none() {
                    return Err(Refusal::NoModuleVersion { name: name.clone(), version: *version });
                }
                module.activate(*version);
                self.modules.insert(name.clone(), Arc::new(module));
                Ok(Applied::Done)
            }
            &Command::TryModule { ref name, version, previous, ends_at } => {
                self.try_module(name, TrialImage { version, previous, ends_at, rollback: None })
            }
            Command::RollBackModule { name, trial, at, cause } => Ok(self.roll_back(name, trial, *at, cause)),
            Command::PinStates { module } => {
                self.pin_states(module);
                Ok(Applied::Done)
            }
            Command::LimitModule { name, record_ms, start_ms } => {
                let mut module = ModuleImage::clone(&*self.module(name)?);
                module.record_ms = record_ms.or(module.record_ms);
                module.start_ms = start_ms.or(module.start_ms);
                self.modules.insert(name.clone(), Arc::new(module));
                Ok(Applied::Done)
            }
            Command::DeleteModule { name } => {
                self.module(name)?;
                if module_uses(self).any(|(used, _)| used.name == *name) {
                    return Err(Refusal::ModuleInUse(name.clone()));
                }
                self.modules.remove(name);
                Ok(Applied::Done)
            }
            Command::DeleteModuleVersion { name, version, at } => self.delete_version(name, *version, *at),
            Command::SweepModules => {
                let name = ModuleImage::topic_name();
                let mut topic = self.topic(&name)?;
                Arc::make_mut(&mut topic).version += 1;
                self.topics.insert(name, topic);
                Ok(Applied::Done)
            }
            Command::PutProcessor { name, owner, spec, layout, processors_max } => {
                self.put_processor(name, owner, spec, layout.as_ref(), *processors_max)
            }
            Command::ResetProcessor { name, layout } => self.reset_state(name, layout),
            Command::ResetPositions { name, reset, with } => self.reset_positions(name, reset, with.as_deref()),
            Command::BeginRegroup { name, change_log } => self.begin_repartition(name, *change_log),
            Command::RegroupProcessor { name, layout } => self.repartition_state(name, layout),
            Command::PauseProcessor { name, paused } => self.pause_processor(name, *paused),
            Command::DeleteProcessor { name, keep_state } => self.delete_processor(name, *keep_state),
            Command::Declare { name, declaration } => {
                match declaration {
                    Some(_) => self.check_own_declaration(name)?,
                    None => self.release_table(name)?,
                }
                Ok(declare(&mut self.declarations, name, declaration.as_ref()))
            }
            Command::DeclareFunction { name, declaration } => {
                Ok(declare(&mut self.functions, name, declaration.as_ref()))
            }
            Command::MarkResult { topic, update } => Ok(self.mark_result(topic, update)),
            Command::Rebuild { id, change } => self.change_rebuild(id, change),
            Command::All(commands) => self.apply_all(commands),
            Command::AddNode { directory, details } => self.add_node(*directory, details),
            Command::RegisterNode(registration) => self.register_node(registration),
            Command::RaiseLevel { level, nodes } => Ok(self.raise_level(*level, nodes)),
            Command::SetListeners { node, kafka } => self.set_listeners(*node, kafka),
            Command::EndNode { node, incarnation } => Ok(self.end_node(*node, *incarnation)),
            Command::DrainNode { node, draining } => self.drain_node(*node, *draining),
            Command::RemoveNode { node } => self.remove_node(*node),
            Command::ChangeReplicas(all) => {
                Ok(self.change_rows(all, |view, one| view.change_replicas(one.version, &one.change)))
            }
            Command::AlterIsr(all) => Ok(self.change_rows(all, |view, one| view.alter_isr(one.version, &one.change))),
            Command::Resign(all) => Ok(self.change_rows(all, |view, one| view.resign(one.version, one.change))),
            Command::ChangeAccess(changes) => {
                self.access = Arc::new(self.access.with_changes(changes)?);
                Ok(Applied::Done)
            }
            Command::ChangeTrust(change) => {
                Arc::make_mut(&mut self.trust).apply(change)?;
                Ok(Applied::Done)
            }
            Command::SetProcessorOwner { name, owner } => {
                let processor =
                    ProcessorImage { owner: owner.without_login(), ..ProcessorImage::clone(&*self.processor(name)?) };
                self.processors.insert(name.clone(), Arc::new(processor));
                Ok(Applied::Done)
            }
            Command::Audited { entries, command } => {
                let applied = self.apply(command)?;
                Arc::make_mut(&mut self.audit).push(entries);
                Ok(applied)
            }
            Command::ForgetAudit { before } => {
                Arc::make_mut(&mut self.audit).forget(*before);
                Ok(Applied::Done)
            }
            Command::ChangeTiers(entries) => Ok(self.change_tiers(entries)),
            Command::NotePageWrites { .. } => Ok(Applied::Done),
            Command::NoteReadPositions(topics) => {
                self.note_read_positions(topics);
                Ok(Applied::Done)
            }
            Command::NoteMixedKeys { topic } => {
                self.mark_topic(*topic, |topic| topic.has_mixed_keys = true);
                Ok(Applied::Done)
            }
            Command::NoteDefaultRetention { ms } => {
                self.default_retentions_ms.insert(*ms);
                Ok(Applied::Done)
            }
            Command::OwnTable { name, owner } => {
                self.own_table(name, owner);
                Ok(Applied::Done)
            }
            Command::CommitTable { topic, version, commit } => Ok(self.commit_table(*topic, *version, commit)),
            Command::ChangeStore(change) => self.change_store(change),
            Command::RestoreTopic(spec) => self.restore_topic(spec),
            Command::Rebalance(change) => Ok(self.change_rebalance(change)),
            Command::ChangeRegistry(change) => {
                let (registry, applied) = self.registry.with_change(change)?;
                self.registry = Arc::new(registry);
                Ok(applied)
            }
            Command::ChangeProject { name, joined, released } => {
                self.change_project(name, joined, released);
                Ok(Applied::Done)
            }
            Command::ChangeMirror { name, change } => self.change_mirror(name, change),
            Command::PutInlet { name, inlet } => self.put_inlet(name, inlet),
            Command::DeleteInlet { name } => {
                self.inlets.remove(name);
                Ok(Applied::Done)
            }
            Command::PutWebhook { queue, webhook } => self.put_webhook(queue, webhook),
            Command::DeleteWebhook { queue } => {
                self.webhooks.remove(queue);
                Ok(Applied::Done)
            }
        }
    }

    fn apply_all(&mut self, commands: &[Command]) -> Result<Applied, Refusal> {
        let mut changed = self.clone();
        for command in commands {
            changed.apply(command)?;
        }
        *self = changed;
        Ok(Applied::Done)
    }

    fn delete_processor(&mut self, name: &ProcessorName, keep_state: bool) -> Result<Applied, Refusal> {
        if keep_state || self.remove_state(name).is_none() {
            self.processor(name)?;
        }
        let earlier = self.results_of_look_ups();
        self.processors.remove(name);
        self.mark_ended_look_ups(&earlier);
        self.forget_failed_rebuild(name);
        Ok(Applied::Done)
    }

    pub(crate) fn pause_processor(&mut self, name: &ProcessorName, paused: bool) -> Result<Applied, Refusal> {
        let processor = self.processor(name)?;
        if processor.paused != paused || processor.paused_by_restore {
            let changed = ProcessorImage { paused, paused_by_restore: false, ..ProcessorImage::clone(&processor) };
            self.processors.insert(name.clone(), Arc::new(changed));
        }
        if let Some(state) = self.states.get_mut(name).filter(|state| state.is_empty && !paused) {
            Arc::make_mut(state).is_empty = false;
        }
        if !paused {
            self.forget_empty_rules(name);
        }
        Ok(Applied::Done)
    }

    pub(crate) fn create(
        &mut self,
        name: &TopicName,
        mut topic: TopicImage,
        count: u32,
        new: NewReplicas<'_>,
    ) -> Result<Applied, Refusal> {
        if self.topics.contains_key(name) {
            return Err(Refusal::Exists(name.clone()));
        }
        check_count(count)?;
        self.check_modules(&topic.config)?;
        self.check_factor(topic.rules().replication_factor)?;
        if let Some(first) = new.assignments.first() {
            topic.config.entry(REPLICATION_FACTOR.to_owned()).or_insert(first.len().max(1).into());
        }
        self.check_assignments(&topic, count, new.assignments)?;
        self.resize(&mut topic, count, new);
        self.put_topic(name, topic);
        Ok(Applied::Done)
    }

    fn alter(
        &mut self,
        name: &TopicName,
        if_version: Option<u64>,
        partitions: Option<u32>,
        config: &BTreeMap<String, Option<Value>>,
        new: NewReplicas<'_>,
    ) -> Result<Applied, Refusal> {
        let old = self.topic(name)?;
        if if_version.is_some_and(|version| version != old.version) {
            return Err(Refusal::VersionMismatch { name: name.clone(), version: old.version });
        }
        let mut topic = TopicImage::clone(&old);
        for (setting, value) in config {
            match value {
                Some(value) => topic.config.insert(setting.clone(), value.clone()),
                None => topic.config.remove(setting),
            };
        }
        self.check_mirrored_topic(name, partitions, [&old.config, &topic.config])?;
        if topic.rules().replication_factor != old.rules().replication_factor {
            self.check_factor(topic.rules().replication_factor)?;
        }
        self.follow_minimum(&old, &mut topic);
        if let Some(count) = partitions {
            check_count(count)?;
            self.check_assignments(&topic, count, new.assignments)?;
            self.resize(&mut topic, count, new);
        }
        if topic == *old {
            return Ok(Applied::Done);
        }
        self.check_modules(&topic.config)?;
        topic.version += 1;
        self.put_topic(name, topic);
        Ok(Applied::Done)
    }

    fn drop_partitions(
        &mut self,
        name: &TopicName,
        id: TopicId,
        ends: &[(PartitionIndex, LeaderEpoch, Offset)],
    ) -> Result<Applied, Refusal> {
        let mut topic = TopicImage::clone(&*self.topic(name)?);
        if topic.id != id {
            return Err(Refusal::NotFound(name.clone()));
        }
        for (index, epoch, end) in ends {
            let partition = topic.partitions.get_mut(index.0 as usize);
            let partition = partition.filter(|row| row.stage == Stage::Retiring && row.leader_epoch == *epoch);
            let partition = Arc::make_mut(partition.ok_or(Refusal::NotRetiring(*index))?);
            (partition.stage, partition.start_at, partition.version) = (Stage::Dropped, *end, partition.version + 1);
        }
        topic.version += 1;
        self.put_topic(name, topic);
        Ok(Applied::Done)
    }

    pub(crate) fn mark_topic(&mut self, id: TopicId, mark: impl FnOnce(&mut TopicImage)) {
        let Some((name, topic)) = self.topics.by_id(id) else { return };
        let name = name.clone();
        let mut topic = TopicImage::clone(topic);
        mark(&mut topic);
        self.topics.insert(name, Arc::new(topic));
    }

    fn put_topic(&mut self, name: &TopicName, topic: TopicImage) {
        self.follow_topic(&topic);
        self.topics.insert(name.clone(), Arc::new(topic));
    }

    fn put_module(
        &mut self,
        name: &ModuleName,
        owner: &Principal,
        version: &ModuleVersionImage,
        activate: bool,
    ) -> Result<Applied, Refusal> {
        if version.interpreter.is_some_and(|digest| self.interpreter(digest).is_none()) {
            return Err(Refusal::NoModule(ModuleImage::interpreter_name()));
        }
        let mut module = match self.modules.get(name) {
            Some(module) => ModuleImage::clone(module),
            None if self.modules.len() >= limits::MODULES_MAX => return Err(Refusal::TooManyModules),
            None => ModuleImage {
                owner: owner.without_login(),
                active: 1,
                versions: Vec::new(),
                numbers: None,
                trial: None,
                record_ms: None,
                start_ms: None,
            },
        };
        let number = match module.number_of(version.digest) {
            Some(number) if version.chunks.is_empty() => number,
            Some(number) => {
                let index = module.index_of(number).expect("a version has this number");
                Arc::make_mut(&mut module.versions[index]).chunks.clone_from(&version.chunks);
                number
            }
            None if module.versions.len() >= limits::MODULE_VERSIONS_MAX => return Err(Refusal::TooManyModuleVersions),
            None => module.add_version(version.clone()),
        };
        if activate {
            module.activate(number);
        }
        self.modules.insert(name.clone(), Arc::new(module));
        Ok(Applied::Done)
    }

    fn put_processor(
        &mut self,
        name: &ProcessorName,
        owner: &Principal,
        spec: &Arc<ProcessorSpec>,
        layout: Option<&StateLayout>,
        processors_max: Option<usize>,
    ) -> Result<Applied, Refusal> {
        let there = self.processors.get(name).cloned();
        if there.is_none() && self.processors.len() >= processors_max.unwrap_or(limits::PROCESSORS_MAX) {
            return Err(Refusal::TooManyProcessors);
        }
        if let Some(module) = spec.modules().find(|module| !self.has_module(module)) {
            return Err(Refusal::MissingStepModule(module.clone()));
        }
        let new = match there {
            Some(there) if there.spec == *spec => return Ok(Applied::Processor { is_new: false }),
            Some(there) => {
                let there = ProcessorImage::clone(&there);
                ProcessorImage { version: there.version + 1, spec: spec.clone(), ..there }
            }
            None => ProcessorImage {
                owner: owner.without_login(),
                version: 1,
                paused: false,
                paused_by_restore: false,
                spec: spec.clone(),
            },
        };
        let others = self.processors.iter().map(|(name, image)| (name, &*image.spec));
        if let Some(cycle) = find_refused_cycle(name, spec, others) {
            return Err(Refusal::ProcessorCycle(cycle));
        }
        self.put_state(name, spec, layout, new.paused)?;
        let is_new = new.version == 1;
        let earlier = if is_new { BTreeSet::new() } else { self.results_of_look_ups() };
        self.processors.insert(name.clone(), Arc::new(new));
        self.mark_ended_look_ups(&earlier);
        Ok(Applied::Processor { is_new })
    }

    /// Checks that the modules exist which a topic's settings name.
    fn check_modules(&self, config: &BTreeMap<String, Value>) -> Result<(), Refusal> {
        match topic_modules(config).find(|(_, module)| !self.has_module(module)) {
            Some((setting, module)) => Err(Refusal::MissingModule { setting, module }),
            None => Ok(()),
        }
    }

    pub(crate) fn has_module(&self, module: &ModuleRef) -> bool {
        let image = self.modules.get(&module.name);
        image.is_some_and(|image| module.version.is_none_or(|number| image.version(number).is_some()))
    }

    pub(crate) fn processor(&self, name: &ProcessorName) -> Result<Arc<ProcessorImage>, Refusal> {
        self.processors.get(name).cloned().ok_or_else(|| Refusal::NoProcessor(name.clone()))
    }

    fn module(&self, name: &ModuleName) -> Result<Arc<ModuleImage>, Refusal> {
        self.modules.get(name).cloned().ok_or_else(|| Refusal::NoModule(name.clone()))
    }

    fn topic(&self, name: &TopicName) -> Result<Arc<TopicImage>, Refusal> {
        self.topics.get(name).cloned().ok_or_else(|| Refusal::NotFound(name.clone()))
    }
}

pub(crate) fn check_count(count: u32) -> Result<(), Refusal> {
    if (1..=limits::PARTITIONS_MAX).contains(&count) { Ok(()) } else { Err(Refusal::PartitionCount { got: count }) }
}
