//! Subjects, grants and quotas between their wire types and those of the engine.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::ops::Bound;

use levada_access::{AccessImage, Grant, Pattern, Preset, Quota, Quotas, Subject, SubjectImage};
use levada_api::{ErrorCode, OperationWord, PatternWord, PresetWord, Problem, ResourceWord};
use levada_model::{CollectTree, Operation, ResourceKind};

use crate::problems::invalid_field;
use crate::request::Params;

const RESOURCES: [(ResourceWord, ResourceKind); 6] = [
    (ResourceWord::Topic, ResourceKind::Topic),
    (ResourceWord::Group, ResourceKind::Group),
    (ResourceWord::TransactionalId, ResourceKind::TransactionalId),
    (ResourceWord::Module, ResourceKind::Module),
    (ResourceWord::Processor, ResourceKind::Processor),
    (ResourceWord::Cluster, ResourceKind::Cluster),
];
const OPERATIONS: [(OperationWord, Operation); 6] = [
    (OperationWord::Describe, Operation::Describe),
    (OperationWord::Read, Operation::Read),
    (OperationWord::Write, Operation::Write),
    (OperationWord::Create, Operation::Create),
    (OperationWord::Alter, Operation::Alter),
    (OperationWord::Delete, Operation::Delete),
];
const PATTERNS: [(PatternWord, Pattern); 2] =
    [(PatternWord::Literal, Pattern::Literal), (PatternWord::Prefix, Pattern::Prefix)];

/// The subject in a field of the body.
pub(super) fn subject(pointer: &str, name: &str) -> Result<Subject, Problem> {
    Subject::new(name).map_err(|error| invalid_field(pointer, error.to_string()))
}

/// The subject in a query parameter, if that is there.
pub(super) fn subject_parameter(params: &mut Params, name: &'static str) -> Result<Option<Subject>, Problem> {
    let subject = params.text(name).map(|text| Subject::new(&text)).transpose();
    subject.map_err(|error| Problem::new(ErrorCode::InvalidPrincipalName, error.to_string()))
}

/// The field `groups`, whose names need no prefix.
pub(super) fn groups(names: &[String]) -> Result<BTreeSet<Subject>, Problem> {
    let groups = names.iter().enumerate().map(|(index, name)| {
        let group = Subject::group(name.trim_prefix("group:"));
        group.map_err(|error| invalid_field(format!("/groups/{index}"), error.to_string()))
    });
    groups.collect()
}

/// The names of groups, without their prefix.
pub(super) fn group_names<'a>(groups: impl IntoIterator<Item = &'a Subject>) -> Vec<String> {
    groups.into_iter().filter_map(Subject::group_name).map(str::to_owned).collect()
}

/// The subjects from `start` on, in order.
pub(super) fn subjects_from<'a>(
    image: &'a AccessImage,
    start: Bound<&str>,
) -> impl Iterator<Item = (&'a Subject, &'a SubjectImage)> + use<'a> {
    image.subjects.range::<str, _>((start, Bound::Unbounded)).map(|(name, row)| (name, &**row))
}

pub(super) fn grant_in(grant: &levada_api::Grant) -> Grant {
    Grant {
        resource: value_of(&RESOURCES, grant.resource),
        pattern: value_of(&PATTERNS, grant.pattern),
        name: grant.name.clone(),
        operations: grant.operations.iter().map(|word| value_of(&OPERATIONS, *word)).collect_tree(),
    }
}

pub(super) fn grant_out(to: &Subject, grant: &Grant) -> levada_api::Grant {
    levada_api::Grant {
        to: to.to_string(),
        resource: word_of(&RESOURCES, grant.resource),
        pattern: word_of(&PATTERNS, grant.pattern),
        name: grant.name.clone(),
        operations: grant.operations.iter().map(|operation| word_of(&OPERATIONS, *operation)).collect(),
    }
}

pub(super) fn preset(word: PresetWord) -> Preset {
    match word {
        PresetWord::Produce => Preset::Produce,
        PresetWord::Consume => Preset::Consume,
        PresetWord::Develop => Preset::Develop,
        PresetWord::Monitor => Preset::Monitor,
        PresetWord::Admin => Preset::Admin,
    }
}

pub(super) fn quotas(subject: &str, quotas: &Quotas) -> levada_api::Quotas {
    let [bytes_in_per_second, bytes_out_per_second, requests_per_second, module_ms_per_second, connections] =
        Quota::ALL.map(|quota| quotas.get(quota).map(NonZeroU64::get));
    levada_api::Quotas {
        subject: subject.to_owned(),
        bytes_in_per_second,
        bytes_out_per_second,
        requests_per_second,
        module_ms_per_second,
        connections,
    }
}

fn value_of<W: PartialEq, V: Copy>(table: &[(W, V)], word: W) -> V {
    table.iter().find(|(own, _)| *own == word).expect("the table has all words").1
}

fn word_of<W: Copy, V: PartialEq>(table: &[(W, V)], value: V) -> W {
    table.iter().find(|(_, own)| *own == value).expect("the table has all values").0
}
