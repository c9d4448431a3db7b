//! Converts single fields of a processor's document, and collects their errors.

use std::str::FromStr;

use levada_api::{FilterStep, JsonKey, MapStep, OnError, Pointers, RecordPartWord, ThenWord};
use levada_extension::{JsonPointer, JsonTest};
use levada_metadata::{FieldSource, KeyPointers, ProcessorStep, Then};
use levada_model::limits::PROCESSOR_ATTEMPTS_DEFAULT;
use levada_model::{ModuleRef, TopicName};
use serde_json::Value;
use serde_json::value::RawValue;

use super::sql::to_text;

/// The errors of a document: JSON pointers with details.
#[derive(Default)]
pub(super) struct Errors(pub(super) Vec<(String, String)>);

impl Errors {
    pub(super) fn push(&mut self, pointer: impl Into<String>, detail: impl ToString) {
        self.0.push((pointer.into(), detail.to_string()));
    }

    /// The value; or none, and the error is added.
    pub(super) fn value_of<T>(&mut self, pointer: &str, result: Result<T, impl ToString>) -> Option<T> {
        result.map_err(|error| self.push(pointer, error)).ok()
    }

    pub(super) fn parse<T: FromStr<Err: ToString>>(&mut self, pointer: &str, text: &str) -> Option<T> {
        self.value_of(pointer, text.parse())
    }

    pub(super) fn topic(&mut self, pointer: &str, name: &str) -> Option<TopicName> {
        self.value_of(pointer, TopicName::new(name))
    }

    pub(super) fn module(&mut self, pointer: &str, name: &str) -> Option<ModuleRef> {
        self.value_of(pointer, ModuleRef::new(name))
    }

    /// The steps of a list, without those that have an error.
    pub(super) fn steps(&mut self, pointer: &str, steps: &[levada_api::ProcessorStep]) -> Vec<ProcessorStep> {
        let steps = steps.iter().enumerate();
        steps.filter_map(|(index, step)| self.step(&format!("{pointer}/{index}"), step.clone())).collect()
    }

    fn step(&mut self, pointer: &str, step: levada_api::ProcessorStep) -> Option<ProcessorStep> {
        use levada_api::ProcessorStep as Read;
        Some(match step {
            Read::Filter(filter) => self.filter(&format!("{pointer}/filter"), filter)?,
            Read::Map(step) => map(step),
            Read::Rekey(key) => ProcessorStep::Rekey(key_pointers(key)),
            Read::Transform(step) => ProcessorStep::Transform {
                module: self.module(&format!("{pointer}/transform/module"), &step.module)?,
                config: config_text(step.config.as_deref()),
            },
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
                self.push(format!("{pointer}/{name}"), "expected a number or a text");
            }
            tests.push(test(operand));
        }
        tests.extend(filter.exists.map(JsonTest::Exists));
        if tests.is_empty() {
            self.push(pointer, "expected at least one of equals, not_equals, less, greater, exists and contains");
        }
        json_pointer.map(|_| ProcessorStep::Filter { pointer: filter.json, tests })
    }

    pub(super) fn on_error(&mut self, on_error: Option<OnError>) -> levada_metadata::OnError {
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

pub(super) fn key_pointers(key: JsonKey) -> KeyPointers {
    let pointers = match key.json {
        Pointers::One(pointer) => KeyPointers::One(pointer),
        Pointers::Several(pointers) => KeyPointers::Several(pointers),
    };
    if key.of == Some(RecordPartWord::Key) { KeyPointers::OfKey(Box::new(pointers)) } else { pointers }
}

/// The config of a module as JSON text; an empty object if it is absent.
pub(super) fn config_text(config: Option<&RawValue>) -> String {
    config.map_or("{}", RawValue::get).to_owned()
}

fn map(MapStep { pick, copy, set }: MapStep) -> ProcessorStep {
    let copies = copy.into_iter().map(|(target, pointer)| (target, FieldSource::Pointer(pointer)));
    let constants = set.into_iter().map(|(target, value)| (target, FieldSource::Constant(value.get().to_owned())));
    let pick = (!pick.is_empty()).then_some(pick);
    ProcessorStep::Map { pick, set: copies.chain(constants).collect() }
}
