//! The state machine against a naive model: after any commands, both say the same. Each command and each result goes through
//! its serialized form.

use std::collections::{BTreeMap, BTreeSet};

use levada_metadata::{Command, Image, Stage, StateLayout, decode_result, encode_result};
use levada_model::{ClusterId, limits};
use proptest::collection::vec;
use proptest::prelude::proptest;
use serde_json::Value;
use uuid::Uuid;

/// A topic whose partitions are modelled as sets.
#[derive(Clone, Debug, Default, PartialEq)]
struct NaiveTopic {
    id: u128,
    version: u64,
    config: BTreeMap<String, Value>,
    active: u32,
    retiring: BTreeSet<u32>,
    /// Ends of dropped partitions.
    ends: BTreeMap<u32, u64>,
    /// How often each partition came back.
    returns: BTreeMap<u32, i32>,
}

/// A processor with one step, from topic `a` to topic `b` or back.
#[derive(Clone, Debug, Default, PartialEq)]
struct NaiveProcessor {
    version: u64,
    paused: bool,
    module: String,
    source: String,
    counts: bool,
}

/// The state of a processor that counts.
#[derive(Debug, PartialEq)]
struct NaiveState {
    generation: u64,
    source: String,
    has_run: bool,
    layout: StateLayout,
}

#[derive(Default)]
struct Naive {
    topics: BTreeMap<String, NaiveTopic>,
    deleted: BTreeSet<u128>,
    producer_ids: i64,
    /// By name: the active version, and the first byte of each version's digest.
    modules: BTreeMap<String, (u32, Vec<u8>)>,
    /// By name.
    processors: BTreeMap<String, NaiveProcessor>,
    /// By the name of the processor.
    states: BTreeMap<String, NaiveState>,
    reset_epochs: BTreeMap<String, u64>,
}

impl Naive {
    /// Whether the command is taken.
    fn apply(&mut self, command: &Command) -> bool {
        match command {
            Command::CreateTopic { name, id, partitions, config, .. } => {
                let fits = (1..=limits::PARTITIONS_MAX).contains(partitions);
                if self.topics.contains_key(name.as_str()) || !fits || !self.has_modules_of(config) {
                    return false;
                }
                let topic = NaiveTopic {
                    id: id.0.as_u128(),
                    version: 1,
                    config: config.clone(),
                    active: *partitions,
                    ..NaiveTopic::default()
                };
                self.topics.insert(name.to_string(), topic);
                true
            }
            Command::AlterTopic { name, if_version, partitions, config, .. } => {
                let Some(topic) = self.topics.get_mut(name.as_str()) else { return false };
                let count = partitions.unwrap_or(topic.active);
                if if_version.is_some_and(|version| version != topic.version) || count == 0 {
                    return false;
                }
                let old = topic.clone();
                let mut set = topic.config.clone();
                for (setting, value) in config {
                    match value {
                        Some(value) => drop(set.insert(setting.clone(), value.clone())),
                        None => drop(set.remove(setting)),
                    }
                }
                let modules = &self.modules;
                if !has_modules_of(modules, &set) {
                    return false;
                }
                topic.config = set;
                for partition in count..topic.active {
                    topic.retiring.insert(partition);
                }
                for partition in topic.active..count {
                    if topic.retiring.remove(&partition) || topic.ends.contains_key(&partition) {
                        *topic.returns.entry(partition).or_default() += 1;
                    }
                }
                topic.active = count;
                topic.version += u64::from(*topic != old);
                true
            }
            Command::DropPartitions { name, id, ends } => {
                let topic = self.topics.get_mut(name.as_str()).filter(|topic| topic.id == id.0.as_u128());
                let Some(topic) = topic else { return false };
                let current =
                    ends.iter().filter(|(place, epoch, _)| epoch.0 == *topic.returns.get(&place.0).unwrap_or(&0));
                let mut places: Vec<_> = current.map(|(partition, ..)| partition.0).collect();
                places.dedup();
                if places.len() < ends.len() || !places.iter().all(|place| topic.retiring.contains(place)) {
                    return false;
                }
                for (partition, _, end) in ends {
                    topic.retiring.remove(&partition.0);
                    topic.ends.insert(partition.0, end.0);
                }
                topic.version += 1;
                true
            }
            Command::DeleteTopic { name } => {
                let deleted = self.topics.remove(name.as_str());
                self.deleted.extend(deleted.iter().map(|topic| topic.id));
                deleted.is_some()
            }
            Command::ForgetDeletion { id } => {
                self.deleted.remove(&id.0.as_u128());
                true
            }
            Command::TakeProducerIds { count } => {
                self.producer_ids += i64::from(*count);
                true
            }
            Command::PutModule { name, version, activate, .. } => {
                let (active, versions) = self.modules.entry(name.to_string()).or_insert((1, Vec::new()));
                let byte = version.digest.0[0];
                if !versions.contains(&byte) {
                    versions.push(byte);
                }
                if *activate {
                    let place = versions.iter().position(|version| *version == byte).expect("it is there");
                    *active = u32::try_from(place).expect("small") + 1;
                }
                true
            }
            Command::ActivateModule { name, version } => match self.modules.get_mut(name.as_str()) {
                Some((active, versions)) if (1..=versions.len()).contains(&(*version as usize)) => {
                    *active = *version;
                    true
                }
                _ => false,
            },
            Command::DeleteModule { name } => {
                let is_used =
                    self.topics.values().any(|topic: &NaiveTopic| {
                        let named = topic.config.get("partitioner").and_then(Value::as_str);
                        named.is_some_and(|text| text.contains(&format!(":{name}")))
                    }) || self.processors.values().any(|processor: &NaiveProcessor| processor.module == name.as_str());
                !is_used && self.modules.remove(name.as_str()).is_some()
            }
            Command::PutProcessor { name, spec, layout, .. } => {
                let module = spec.modules().next().expect("one step").name.to_string();
                let source = spec.sources[0].topic.to_string();
                let others = self.processors.iter().filter(|(other, _)| **other != name.to_string());
                // A processor in the other direction closes a cycle with any existing one.
                let goes_round = others.into_iter().any(|(_, other)| other.source != source);
                if !self.modules.contains_key(&module) || goes_round {
                    return false;
                }
                let counts = spec.aggregation.is_some();
                if !self.put_state(name.as_str(), counts.then_some(&source), layout.as_ref()) {
                    return false;
                }
                let processor = self.processors.entry(name.to_string()).or_default();
                let next = NaiveProcessor { module, source, counts, ..processor.clone() };
                *processor = NaiveProcessor { version: next.version + u64::from(next != *processor), ..next };
                let paused = processor.paused;
                self.pause(name.as_str(), paused)
            }
            Command::PauseProcessor { name, paused } => self.pause(name.as_str(), *paused),
            Command::DeleteProcessor { name, keep_state } => {
                let had_state = !keep_state && self.remove_state(name.as_str()).is_some();
                self.processors.remove(name.as_str()).is_some() || had_state
            }
            Command::ResetProcessor { name, layout } => {
                let Some(processor) = self.processors.get(name.as_str()).filter(|it| it.counts) else { return false };
                self.begin_state(name.as_str(), processor.source.clone(), layout);
                self.pause(name.as_str(), true)
            }
            Command::ResetPositions { name, reset, with } => {
                let is_later = reset.epoch > self.reset_epochs.get(name.as_str()).copied().unwrap_or(0);
                let applies = is_later && with.as_ref().is_none_or(|command| self.apply(command));
                self.reset_epochs.extend(applies.then(|| (name.to_string(), reset.epoch)));
                applies
            }
            Command::RegroupProcessor { name, layout } => {
                let Some(state) = self.states.get_mut(name.as_str()) else { return false };
                if state.layout.groups.is_some()
                    || layout.groups.is_none()
                    || state.layout.change_log != layout.change_log
                {
                    return false;
                }
                state.layout = layout.clone();
                true
            }
            other => unreachable!("{other:?} is not drawn"),
        }
    }

    fn pause(&mut self, name: &str, paused: bool) -> bool {
        let Some(processor) = self.processors.get_mut(name) else { return false };
        processor.paused = paused;
        if let Some(state) = self.states.get_mut(name) {
            state.has_run |= !paused;
        }
        true
    }

    /// Whether a document is accepted that counts the records of `source`, or counts nothing.
    fn put_state(&mut self, name: &str, source: Option<&String>, layout: Option<&StateLayout>) -> bool {
        match (self.states.get(name), source, layout) {
            (Some(state), Some(source), _) if state.source == *source => {}
            (Some(NaiveState { has_run: true, .. }), ..) | (_, Some(_), None) => return false,
            (_, Some(source), Some(layout)) => self.begin_state(name, source.clone(), layout),
            (_, None, _) => drop(self.remove_state(name)),
        }
        true
    }

    fn begin_state(&mut self, name: &str, source: String, layout: &StateLayout) {
        let generation = self.remove_state(name).map_or(0, |old| old.generation) + 1;
        self.states.insert(name.to_owned(), NaiveState { generation, source, has_run: false, layout: layout.clone() });
    }

    fn remove_state(&mut self, name: &str) -> Option<NaiveState> {
        let state = self.states.remove(name)?;
        self.deleted.extend(state.layout.groups.iter().chain([&state.layout.change_log]).map(|id| id.0.as_u128()));
        Some(state)
    }

    /// Checks the states, and that exactly their internal topics exist.
    fn check_states(&self, image: &Image) {
        let states = image.states.iter().map(|(name, state)| {
            let (source, layout) = (state.spec.sources[0].topic.to_string(), state.layout.clone());
            (name.to_string(), NaiveState { generation: state.generation, source, has_run: !state.is_empty, layout })
        });
        assert_eq!(states.collect::<BTreeMap<_, _>>(), self.states);
        let mut expected = Vec::new();
        for (name, NaiveState { layout, .. }) in &self.states {
            expected.extend(layout.groups.map(|id| (format!("__processor.{name}.groups"), id, layout.task_count)));
            expected.push((format!("__processor.{name}.state"), layout.change_log, layout.task_count));
        }
        let internal = image.topics.iter().filter(|(name, _)| name.is_internal());
        let internal: Vec<_> =
            internal.map(|(name, topic)| (name.to_string(), topic.id, topic.active_count())).collect();
        assert_eq!(internal, expected);
    }

    fn has_modules_of(&self, config: &BTreeMap<String, Value>) -> bool {
        has_modules_of(&self.modules, config)
    }

    fn check(&self, image: &Image) {
        assert_eq!(image.next_producer_id.0, self.producer_ids);
        assert_eq!(image.deletions.keys().map(|id| id.0.as_u128()).collect::<BTreeSet<_>>(), self.deleted);
        let modules = image.modules.iter().map(|(name, module)| {
            let versions = module.versions.iter().map(|version| version.digest.0[0]).collect();
            (name.to_string(), (module.active, versions))
        });
        assert_eq!(modules.collect::<BTreeMap<_, _>>(), self.modules);
        let processors = image.processors.iter().map(|(name, processor)| {
            let module = processor.spec.modules().next().expect("one step").name.to_string();
            let source = processor.spec.sources[0].topic.to_string();
            let counts = processor.spec.aggregation.is_some();
            let naive = NaiveProcessor { version: processor.version, paused: processor.paused, module, source, counts };
            (name.to_string(), naive)
        });
        assert_eq!(processors.collect::<BTreeMap<_, _>>(), self.processors);
        self.check_states(image);
        let epochs = image.resets.iter().map(|(name, reset)| (name.to_string(), reset.epoch));
        assert_eq!(epochs.collect::<BTreeMap<_, _>>(), self.reset_epochs);
        let topics: BTreeMap<_, _> = image.topics.iter().filter(|(name, _)| !name.is_internal()).collect();
        let names: Vec<_> = topics.keys().map(|name| name.to_string()).collect();
        assert_eq!(names, self.topics.keys().cloned().collect::<Vec<_>>());
        for (topic, naive) in topics.values().zip(self.topics.values()) {
            assert_eq!((topic.id.0.as_u128(), topic.version), (naive.id, naive.version));
            assert_eq!((&topic.config, topic.active_count()), (&naive.config, naive.active));
            for (slot, index) in topic.partitions.iter().zip(0..) {
                let stage = match index {
                    index if index < naive.active => Stage::Active,
                    index if naive.retiring.contains(&index) => Stage::Retiring,
                    _ => Stage::Dropped,
                };
                assert_eq!(slot.stage, stage, "partition {index}");
                assert_eq!(slot.leader_epoch.0, naive.returns.get(&index).copied().unwrap_or(0));
                assert_eq!(slot.start_at.0, naive.ends.get(&index).copied().unwrap_or(0));
            }
        }
    }
}

/// Whether the module is there that `partitioner` names, by one letter and perhaps `@` and a digit.
fn has_modules_of(modules: &BTreeMap<String, (u32, Vec<u8>)>, config: &BTreeMap<String, Value>) -> bool {
    let Some(text) = config.get("partitioner").and_then(Value::as_str) else { return true };
    let Some((_, versions)) = modules.get(&text["module:".len()..="module:".len()]) else { return false };
    text.split_once('@').is_none_or(|(_, digit)| digit.parse::<usize>().expect("a digit") <= versions.len())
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
    #[test]
    fn serialized_commands_do_what_a_naive_model_does(
        commands in vec(levada_metadata::arbitrary::command(), 1..150),
    ) {
        let (mut image, mut naive) = (nothing(), Naive::default());
        for command in commands {
            let read = Command::from_bytes(&command.to_bytes()).expect("it was written by this version");
            assert_eq!(read, command);
            let before = image.clone();
            let result = image.apply(&read);
            assert_eq!(result.is_ok(), naive.apply(&command), "{command:?}: {result:?}");
            assert!(result.is_ok() || image == before, "a refused command changed the image");
            assert_eq!(decode_result(&encode_result(&result)), Ok(result));
            naive.check(&image);
            check_indexes(&image);
        }
    }
}
