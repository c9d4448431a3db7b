//! Converts and checks single fields of a processor's document, and collects their errors.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::str::FromStr;

use levada_api::strict::pointer_token;
use levada_api::{FilterStep, JsonKey, MapStep, OnError, Pointers, ProcessorOutput, RecordPartWord, ThenWord};
use levada_extension::{JsonPointer, JsonTest};
use levada_metadata::{FieldSource, KeyPointers, ProcessorStep, Then};
use levada_model::limits::{MODULE_EMITTED_RECORDS_MAX, PROCESSOR_ATTEMPTS_DEFAULT};
use levada_model::{ModuleRef, TopicName, limits};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::parts::to_text;
use crate::rules_config::with_empty_rules;

/// JSON pointers into a document, each with what is wrong there.
pub(crate) type WrongFields = Vec<(String, String)>;

/// Whether a rule is broken, the field, and the rule.
type Rule = (bool, &'static str, &'static str);

/// Collects the errors of a document.
#[derive(Default)]
pub(crate) struct Errors(pub(crate) WrongFields);

impl Errors {
    pub(crate) fn push(&mut self, pointer: impl Into<String>, detail: impl ToString) {
        self.0.push((pointer.into(), detail.to_string()));
    }

    /// The value; or none, and the error is added.
    pub(crate) fn value_of<T>(&mut self, pointer: &str, result: Result<T, impl ToString>) -> Option<T> {
        result.map_err(|error| self.push(pointer, error)).ok()
    }

    pub(crate) fn parse<T: FromStr<Err: ToString>>(&mut self, pointer: &str, text: &str) -> Option<T> {
        self.value_of(pointer, text.parse())
    }

    pub(crate) fn topic(&mut self, pointer: &str, name: &str) -> Option<TopicName> {
        self.value_of(pointer, TopicName::new(name))
    }

    pub(crate) fn module(&mut self, pointer: &str, name: &str) -> Option<ModuleRef> {
        self.value_of(pointer, ModuleRef::new(name))
    }

    /// The config of the module at a pointer, with its rules topic. With such a topic, the config gets empty rules.
    pub(crate) fn config(
        &mut self,
        pointer: &str,
        config: Option<&RawValue>,
        rules_topic: Option<&str>,
    ) -> Option<(String, Option<TopicName>)> {
        let config = config_text(config);
        let Some(rules_topic) = rules_topic else { return Some((config, None)) };
        let rules_topic = self.topic(&format!("{pointer}/rules_topic"), rules_topic);
        let config = self.value_of(&format!("{pointer}/config"), with_empty_rules(&config));
        Some((config?, Some(rules_topic?)))
    }

    /// Checks the name of a source or an output. The name of a source is its topic by default, so all follow the rule
    /// for topics.
    pub(crate) fn check_name(&mut self, pointer: &str, name: &str) {
        if TopicName::new(name).is_err() {
            self.push(
                pointer,
                "expected a name as for a topic: 1 to 249 characters of A-Z, a-z, 0-9, '.', '_' and '-'",
            );
        }
    }

    /// The outputs of the module at a pointer, without those that have no valid topic.
    pub(crate) fn outputs(
        &mut self,
        pointer: &str,
        outputs: &BTreeMap<String, ProcessorOutput>,
    ) -> Vec<(String, TopicName)> {
        let named = outputs.iter().filter_map(|(name, output)| {
            let at = format!("{pointer}/outputs/{}", pointer_token(name));
            self.check_name(&at, name);
            Some((name.clone(), self.topic(&format!("{at}/topic"), &output.topic)?))
        });
        named.collect()
    }

    /// The steps of a list, without those that have an error.
    pub(crate) fn steps(&mut self, pointer: &str, steps: &[levada_api::ProcessorStep]) -> Vec<ProcessorStep> {
        let steps = steps.iter().enumerate();
        steps.filter_map(|(index, step)| self.step(&format!("{pointer}/{index}"), step.clone())).collect()
    }

    fn step(&mut self, pointer: &str, step: levada_api::ProcessorStep) -> Option<ProcessorStep> {
        use levada_api::ProcessorStep as Read;
        Some(match step {
            Read::Filter(filter) => self.filter(&format!("{pointer}/filter"), filter)?,
            Read::Map(step) => map(step),
            Read::Rekey(key) => ProcessorStep::Rekey(key_pointers(key)),
            Read::Transform(step) => {
                let at = format!("{pointer}/transform");
                let module = self.module(&format!("{at}/module"), &step.module)?;
                match self.config(&at, step.config.as_deref(), step.rules_topic.as_deref())? {
                    (config, rules_topic) if !step.outputs.is_empty() || step.records_max.is_some() => {
                        let outputs = self.outputs(&at, &step.outputs);
                        let records_max = step.records_max.unwrap_or(MODULE_EMITTED_RECORDS_MAX as u64);
                        ProcessorStep::TransformWithOutputs { module, config, rules_topic, outputs, records_max }
                    }
                    (config, None) => ProcessorStep::Transform { module, config },
                    (config, Some(rules_topic)) => ProcessorStep::TransformWithRules { module, config, rules_topic },
                }
            }
            Read::Select(step) => ProcessorStep::Select(to_text(&step)),
            Read::Call(step) => ProcessorStep::Call {
                module: self.module(&format!("{pointer}/call/module"), &step.module)?,
                config: config_text(step.config.as_deref()),
                text: to_text(&step),
            },
        })
    }

    fn filter(&mut self, pointer: &str, filter: FilterStep) -> Option<ProcessorStep> {
        let json_pointer = self.parse::<JsonPointer>(&format!("{pointer}/json"), &filter.json);
        let mut tests = Vec::new();
        for (name, operand, test) in [
            ("equals", filter.equals, JsonTest::Equals as fn(Value) -> JsonTest),
            ("not_equals", filter.not_equals, JsonTest::NotEquals),
            ("less", filter.less, JsonTest::Less),
            ("greater", filter.greater, JsonTest::Greater),
            ("contains", filter.contains, JsonTest::Contains),
        ] {
            let Some(operand) = operand else { continue };
            if matches!(name, "less" | "greater") && !(operand.is_number() || operand.is_string()) {
                self.push(format!("{pointer}/{name}"), "expected a number or a string");
            }
            tests.push(test(operand));
        }
        tests.extend(filter.exists.map(JsonTest::Exists));
        if tests.is_empty() {
            self.push(pointer, "expected at least one of equals, not_equals, less, greater, exists and contains");
        }
        json_pointer.map(|_| ProcessorStep::Filter { pointer: filter.json, tests })
    }

    pub(crate) fn on_error(&mut self, on_error: Option<OnError>) -> levada_metadata::OnError {
        let Some(OnError { attempts, then, topic }) = on_error else {
            return levada_metadata::OnError { attempts: PROCESSOR_ATTEMPTS_DEFAULT, then: Then::DeadLetter(None) };
        };
        let attempts = attempts.unwrap_or(PROCESSOR_ATTEMPTS_DEFAULT);
        if topic.is_some() && then != ThenWord::DeadLetter {
            self.push("/on_error/topic", "it needs `then` to be dead_letter");
        }
        let then = match then {
            ThenWord::DeadLetter => Then::DeadLetter(topic.and_then(|topic| self.topic("/on_error/topic", &topic))),
            ThenWord::Skip => Then::Skip,
            ThenWord::Pause => Then::Pause,
        };
        levada_metadata::OnError { attempts, then }
    }
}

pub(crate) fn key_pointers(key: JsonKey) -> KeyPointers {
    let pointers = match key.json {
        Pointers::One(pointer) => KeyPointers::One(pointer),
        Pointers::Several(pointers) => KeyPointers::Several(pointers),
    };
    if key.of == Some(RecordPartWord::Key) { KeyPointers::OfKey(Box::new(pointers)) } else { pointers }
}

/// The config of a module as JSON text; an empty object if it is absent.
pub(crate) fn config_text(config: Option<&RawValue>) -> String {
    config.map_or("{}", RawValue::get).to_owned()
}

/// The choice that is present, if exactly one is.
pub(crate) fn only<T, const N: usize>(choices: [Option<T>; N]) -> Option<T> {
    let mut present = choices.into_iter().flatten();
    let first = present.next();
    if present.next().is_none() { first } else { None }
}

pub(crate) fn check_ms(at: &str, ms: u64, allowed: RangeInclusive<u64>, wrong: &mut WrongFields) {
    if !allowed.contains(&ms) {
        wrong.push((at.to_owned(), format!("invalid value {ms}: expected {} to {}", allowed.start(), allowed.end())));
    }
}

pub(crate) fn check_state_bytes(at: &str, bytes: Option<u64>, wrong: &mut WrongFields) {
    let bytes_max = limits::STATEFUL_STATE_BYTES_MAX as u64;
    if let Some(bytes) = bytes.filter(|bytes| !(1..=bytes_max).contains(bytes)) {
        wrong.push((
            at.to_owned(),
            format!("invalid value {bytes}: expected 1 to {bytes_max}; split a key that needs more"),
        ));
    }
}

pub(crate) fn check_rules(rules: &[Rule], wrong: &mut WrongFields) {
    let broken = rules.iter().filter(|(is_broken, ..)| *is_broken);
    wrong.extend(broken.map(|(_, at, rule)| ((*at).to_owned(), (*rule).to_owned())));
}

fn map(MapStep { pick, copy, set }: MapStep) -> ProcessorStep {
    let copies = copy.into_iter().map(|(target, pointer)| (target, FieldSource::Pointer(pointer)));
    let constants = set.into_iter().map(|(target, value)| (target, FieldSource::Constant(value.get().to_owned())));
    let pick = (!pick.is_empty()).then_some(pick);
    ProcessorStep::Map { pick, set: copies.chain(constants).collect() }
}
