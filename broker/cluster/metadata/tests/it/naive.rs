//! The state machine against a naive model: after any commands, both say the same. Each command and each result goes
//! through its serialized form. Each module below has the model of one subject.

mod access;
mod mirrors;
mod nodes;
mod processors;
mod rebalance;
mod registry;
mod rows;
mod store;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_access::AuditEntry;
use levada_metadata::{
    Applied, Command, Image, InletImage, InletLogin, RebuildChange, RebuildPhase, TrialImage, WebhookImage,
    decode_result, encode_result,
};
use levada_model::ClusterId;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, proptest};
use proptest::test_runner::{Config, RngSeed};
use uuid::Uuid;

use crate::arbitrary;
use access::{NaiveAccess, NaiveTrust};
use mirrors::NaiveMirror;
use nodes::NaiveNodes;
use processors::{NaiveProcessor, NaiveState};
use rebalance::NaiveRebalance;
use registry::NaiveRegistry;
use store::NaiveStore;
use topics::NaiveTopic;

#[derive(Clone, Default)]
struct Naive {
    topics: BTreeMap<String, NaiveTopic>,
    deleted: BTreeSet<u128>,
    producer_ids: i64,
    /// Each module's active version, and the first byte of each version's digest, unless that version is deleted.
    modules: BTreeMap<String, (u32, Vec<Option<u8>>)>,
    /// The trials, by module name.
    trials: BTreeMap<String, TrialImage>,
    /// The processors, by name.
    processors: BTreeMap<String, NaiveProcessor>,
    /// The states, by processor name.
    states: BTreeMap<String, NaiveState>,
    reset_epochs: BTreeMap<String, u64>,
    declarations: BTreeMap<String, Arc<String>>,
    functions: BTreeMap<String, Arc<String>>,
    /// All entries, also those that are forgotten.
    audit: Vec<Arc<AuditEntry>>,
    forgotten_count: usize,
    nodes: NaiveNodes,
    rebalance: NaiveRebalance,
    rebuild: Option<RebuildPhase>,
    access: NaiveAccess,
    trust: NaiveTrust,
    store: NaiveStore,
    registry: NaiveRegistry,
    /// The webhooks, by queue name.
    webhooks: BTreeMap<String, Arc<WebhookImage>>,
    inlets: BTreeMap<String, Arc<InletImage>>,
    mirror: Option<NaiveMirror>,
}

/// What the image made of a command. The model reads from it what it does not predict: leaders, replicas and versions
/// of rows.
struct Outcome<'a> {
    before: &'a Image,
    after: &'a Image,
    applied: Option<Applied>,
}

impl Naive {
    /// Applies a command to the image and to the model, and compares the two. Returns whether the command is taken.
    fn step(&mut self, image: &mut Image, command: &Command) -> bool {
        let read = Command::from_bytes(&command.to_bytes()).expect("it was written by this version");
        assert_eq!(read, *command);
        let before = image.clone();
        let result = image.apply(&read);
        let outcome = Outcome { before: &before, after: image, applied: result.clone().ok() };
        let is_taken = self.passes_mirror(command) && self.apply(command, &outcome);
        assert_eq!(result.is_ok(), is_taken, "{command:?}: {result:?}");
        assert!(result.is_ok() || *image == before, "a refused command changed the image");
        if let Ok(Applied::Rows { changed }) = result {
            // The entries for the audit topic are kept also when no row changes.
            let is_audited = before.audit != image.audit;
            assert!(is_audited || (changed == 0) == (*image == before), "{command:?}: {result:?}");
        }
        assert_eq!(decode_result(&encode_result(&result)), Ok(result));
        rows::check(command, &before, image);
        if rows::can_elect(command) {
            self.copy_epochs(image);
        }
        self.store.follow_topics(image);
        store::check_versions(&before, image);
        self.check(image);
        check_indexes(image);
        is_taken
    }

    /// Whether the command is taken.
    fn apply(&mut self, command: &Command, outcome: &Outcome<'_>) -> bool {
        let &Outcome { before, after, applied } = outcome;
        match command {
            Command::CreateTopic { .. }
            | Command::AlterTopic { .. }
            | Command::DropPartitions { .. }
            | Command::DeleteTopic { .. }
            | Command::ForgetDeletion { .. }
            | Command::SweepModules => self.change_topics(command),
            Command::PutModule { .. }
            | Command::ActivateModule { .. }
            | Command::TryModule { .. }
            | Command::RollBackModule { .. }
            | Command::PinStates { .. }
            | Command::LimitModule { .. }
            | Command::DeleteModuleVersion { .. }
            | Command::DeleteModule { .. } => self.change_modules(command),
            Command::PutProcessor { .. }
            | Command::PauseProcessor { .. }
            | Command::DeleteProcessor { .. }
            | Command::ResetProcessor { .. }
            | Command::ResetPositions { .. }
            | Command::BeginRegroup { .. }
            | Command::RegroupProcessor { .. }
            | Command::SetProcessorOwner { .. } => self.change_processors(command),
            Command::TakeProducerIds { count } => {
                self.producer_ids += i64::from(*count);
                true
            }
            Command::Declare { name, declaration } => {
                set(&mut self.declarations, name.as_str(), declaration.clone());
                true
            }
            Command::DeclareFunction { name, declaration } => {
                set(&mut self.functions, name.as_str(), declaration.clone());
                true
            }
            Command::ChangeMirror { change, .. } => self.change_mirror(change),
            Command::PutInlet { name, inlet } => {
                let has_module =
                    inlet.decoder.iter().all(|(module, _)| self.modules.contains_key(module.name.as_str()));
                if has_module {
                    set(&mut self.inlets, name.as_str(), Some(inlet.clone()));
                }
                has_module
            }
            Command::DeleteInlet { name } => {
                set(&mut self.inlets, name.as_str(), None);
                true
            }
            Command::PutWebhook { queue, webhook } => {
                let has_modules = webhook.modules().all(|(module, _)| self.modules.contains_key(module.name.as_str()));
                if has_modules {
                    set(&mut self.webhooks, queue.as_str(), Some(webhook.clone()));
                }
                has_modules
            }
            Command::DeleteWebhook { queue } => {
                set(&mut self.webhooks, queue.as_str(), None);
                true
            }
            Command::AddNode { directory, details } => {
                if let Some(Applied::Node { id }) = applied {
                    assert_eq!(after.nodes.0[&id].directory, *directory);
                }
                self.nodes.add(*directory, details)
            }
            Command::RegisterNode(registration) => self.nodes.register(registration),
            Command::RaiseLevel { level, nodes } => self.nodes.raise(*level, nodes),
            Command::SetListeners { node, kafka } => self.nodes.set_listeners(*node, kafka),
            Command::EndNode { node, incarnation } => self.nodes.end(*node, *incarnation),
            Command::DrainNode { node, draining } => self.nodes.drain(*node, *draining),
            Command::RemoveNode { node } => self.nodes.remove(*node, before),
            // `rows` checks their entries.
            Command::ChangeReplicas(_) | Command::AlterIsr(_) | Command::Resign(_) => true,
            Command::Rebuild { change, .. } => self.change_rebuild(change),
            Command::Rebalance(change) => {
                self.rebalance.apply(change, before, after);
                true
            }
            Command::ChangeAccess(changes) => self.access.apply_all(changes),
            Command::ChangeTrust(change) => self.trust.apply(change),
            Command::ForgetAudit { before } => {
                self.forgotten_count =
                    usize::try_from(*before).expect("small").clamp(self.forgotten_count, self.audit.len());
                true
            }
            Command::ChangeStore(change) => self.store.apply(change),
            Command::ChangeRegistry(change) => {
                assert_eq!(self.registry.apply(change), applied, "{change:?}");
                applied.is_some()
            }
            Command::RestoreTopic(spec) => self.restore_topic(spec, before),
            Command::ChangeTiers(entries) => {
                assert_eq!(applied, Some(Applied::Rows { changed: self.store.change_tiers(entries, before) }));
                true
            }
            Command::MarkResult { topic, .. } => {
                assert_eq!(after.results.contains_key(topic), after.topics.contains_key(topic));
                true
            }
            Command::ChangeProject { name, joined, released } => {
                for member in joined.iter().chain(released) {
                    let is_member = after.projects_of(member).any(|project| project == name);
                    assert_eq!(is_member, before.has_definition(member) && !released.contains(member), "{member:?}");
                }
                true
            }
            Command::NotePageWrites { .. } => true,
            Command::NoteReadPositions(topics) => {
                for (id, readers) in topics {
                    assert!(after.topics.by_id(*id).is_none_or(|(_, topic)| topic.readers == *readers));
                }
                true
            }
            Command::NoteMixedKeys { topic } => {
                assert!(after.topics.by_id(*topic).is_none_or(|(_, topic)| topic.has_mixed_keys));
                true
            }
            Command::NoteDefaultRetention { ms } => {
                assert!(after.default_retentions_ms.contains(ms));
                true
            }
            Command::OwnTable { name, owner } => {
                let with_table = after.topics.get(name).filter(|topic| after.table(topic.id).is_some());
                assert!(with_table.is_none_or(|topic| after.table_owner(topic.id) == Some(owner)));
                true
            }
            Command::CommitTable { topic, version, commit } => {
                let changed = self.store.commit_table(*topic, *version, commit, before);
                assert_eq!(applied, Some(Applied::Rows { changed }));
                true
            }
            Command::All(commands) => {
                let mut next = self.clone();
                let mut image = before.clone();
                let are_taken = commands.iter().all(|command| next.step(&mut image, command));
                if are_taken {
                    assert_eq!(image, *after, "the commands do the same one by one");
                    *self = next;
                }
                are_taken
            }
            Command::Audited { entries, command } => {
                let is_taken = self.step(&mut before.clone(), command);
                if is_taken {
                    self.audit.extend_from_slice(entries);
                }
                is_taken
            }
            // It changes only which nodes get the new partitions.
            Command::Spread(command) => self.step(&mut before.clone(), command),
        }
    }

    fn check(&self, image: &Image) {
        self.nodes.check(image);
        self.rebalance.check(image);
        assert_eq!(image.rebuilds.values().next().map(|rebuild| rebuild.phase), self.rebuild);
        self.access.check(&image.access);
        self.trust.check(&image.trust);
        self.store.check(image);
        self.registry.check(&image.registry);
        assert_eq!(image.audit.first, self.forgotten_count as u64);
        assert_eq!(image.audit.entries, self.audit[self.forgotten_count..].to_vec());
        let declarations = image.declarations.iter().map(|(name, text)| (name.to_string(), text.clone()));
        assert_eq!(declarations.collect::<BTreeMap<_, _>>(), self.declarations);
        let functions = image.functions.iter().map(|(name, text)| (name.to_string(), text.clone()));
        assert_eq!(functions.collect::<BTreeMap<_, _>>(), self.functions);
        let webhooks = image.webhooks.iter().map(|(queue, webhook)| (queue.to_string(), webhook.clone()));
        assert_eq!(webhooks.collect::<BTreeMap<_, _>>(), self.webhooks);
        assert!(image.without_secrets().webhooks.is_empty());
        let inlets = image.inlets.iter().map(|(name, inlet)| (name.to_string(), inlet.clone()));
        assert_eq!(inlets.collect::<BTreeMap<_, _>>(), self.inlets);
        assert!(image.without_secrets().inlets.values().all(|inlet| !matches!(inlet.login, InletLogin::Secret { .. })));
        for image in [image, &image.without_secrets()] {
            assert!(
                image.projects.values().flat_map(|members| members.iter()).all(|member| image.has_definition(member))
            );
        }
        assert_eq!(image.next_producer_id.0, self.producer_ids);
        assert_eq!(image.deletions.keys().map(|id| id.0.as_u128()).collect::<BTreeSet<_>>(), self.deleted);
        self.check_mirror(image);
        self.check_processors(image);
        self.check_topics(image);
    }

    fn change_rebuild(&mut self, change: &RebuildChange) -> bool {
        use RebuildPhase::{Building, Copying, Failed, Overtaking};
        self.rebuild = match (self.rebuild, change) {
            (None, RebuildChange::Begin { .. }) => Some(Building),
            (Some(phase), RebuildChange::Report { .. }) if phase != Failed => Some(phase),
            (Some(Building), RebuildChange::Fail(_)) => Some(Failed),
            (Some(Building), RebuildChange::Publish(_)) => Some(Overtaking),
            (Some(Overtaking), RebuildChange::Freeze) => Some(Copying),
            (Some(Copying), RebuildChange::Finish { .. }) | (Some(Failed), RebuildChange::Forget) => None,
            _ => return false,
        };
        true
    }
}

fn is_of_processor(topic: &str) -> bool {
    topic.starts_with("__processor.")
}

/// Sets or removes an entry.
fn set<T>(map: &mut BTreeMap<String, T>, name: &str, value: Option<T>) {
    match value {
        Some(value) => map.insert(name.to_owned(), value),
        None => map.remove(name),
    };
}

/// The metadata of a new cluster.
pub(crate) fn nothing() -> Image {
    Image::new(ClusterId(Uuid::nil()))
}

/// Compares what the topics keep up to date with a visit of all.
pub(crate) fn check_indexes(image: &Image) {
    let loads: levada_replication::Loads =
        image.topics.values().flat_map(|topic| &topic.partitions).map(|row| &**row).collect();
    for node in image.nodes.0.keys() {
        assert_eq!(image.topics.loads().of(*node), loads.of(*node), "node {node}");
    }
    for (name, topic) in &image.topics {
        assert_eq!(image.topics.by_id(topic.id), Some((name, topic)));
    }
    for id in image.deletions.keys().filter(|id| image.topics.values().all(|topic| topic.id != **id)) {
        assert_eq!(image.topics.by_id(*id), None);
    }
}

proptest! {
    #![proptest_config(Config { cases: 128, rng_seed: RngSeed::Fixed(0), ..Config::default() })]

    #[test]
    fn serialized_commands_do_what_a_naive_model_does(seeds in vec(any::<u64>().no_shrink(), 1..300)) {
        let mut image = nothing();
        let mut naive = Naive::default();
        for seed in seeds {
            let command = arbitrary::command(seed, &image).command;
            naive.step(&mut image, &command);
        }
    }
}

#[test]
fn each_kind_of_command_is_generated_and_changes_the_image() {
    let mut possible = BTreeSet::new();
    // Only logs of 0.4.0 have this command, and it has no effect any more.
    let mut effective = BTreeSet::from([arbitrary::Kind { of: "Command", variant: "NotePageWrites" }]);
    // A level can rise only in the few runs whose first node is older.
    for run in 0..800 {
        if run >= 40 && possible.is_subset(&effective) {
            break;
        }
        let mut image = nothing();
        for step in 0..400 {
            let random = arbitrary::command(run * 400 + step, &image);
            possible.extend(random.possible_kinds);
            let before = image.clone();
            if image.apply(&random.command).is_ok() && image != before {
                // In a list of commands or changes, it is not known which one had the effect.
                let enums: BTreeSet<_> = random.kinds.iter().map(|kind| kind.of).collect();
                let known = if enums.len() == random.kinds.len() { &random.kinds[..] } else { &random.kinds[..1] };
                effective.extend(known.iter().copied());
            }
        }
    }
    let missing: Vec<_> = possible.difference(&effective).collect();
    assert!(missing.is_empty(), "the generator must make these fit the image more often: {missing:?}");
}
