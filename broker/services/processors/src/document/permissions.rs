//! The permissions that a processor's document needs. A processor has those that its owner has now, found by the
//! owner's name.
//!
//! The stages of a query use the topics between them without a grant. Each needs to read all sources of the query
//! instead.

use std::sync::Arc;

use levada_access::{Owner, OwnerAbsence};
use levada_engine::{EngineHandle, ModuleUser};
use levada_metadata::{Cycle, ProcessorImage, ProcessorSpec, StateLayout, Then};
use levada_model::{DenialCause, Denied, Operation, Principal, ProcessorName, Resource, TopicName, dead_letter};

use crate::error::ProcessorError;

/// Checks one operation of a principal.
type Check<'a> = &'a dyn Fn(Operation, Resource<'_>) -> Result<(), Denied>;

/// Checks the permission to read the sources and the rules.
pub(crate) fn check_sources(spec: &ProcessorSpec, check: Check<'_>) -> Result<(), Denied> {
    read_topics(spec).iter().try_for_each(|topic| check(Operation::Read, Resource::Topic(topic)))
}

/// Checks the permissions to run a document without storing anything.
pub(crate) fn check_inputs(spec: &ProcessorSpec, check: Check<'_>) -> Result<(), Denied> {
    check_sources(spec, check)?;
    spec.modules().try_for_each(|module| check(Operation::Read, Resource::Module(&module.name)))
}

/// Checks an attempt to store a document in place of the processor `old`. The caller and the owner both need all its
/// permissions.
pub(crate) fn authorize_put(
    engine: &EngineHandle,
    who: &Principal,
    (name, old): (&ProcessorName, Option<&ProcessorImage>),
    spec: &ProcessorSpec,
) -> Result<(), ProcessorError> {
    engine.authorize_put(who, Resource::Processor(name), old.is_some())?;
    check_all(spec, &|operation, resource| engine.access().authorize(who, operation, resource))?;
    let owner = old.map_or_else(|| who.without_login(), |old| engine.owner(&old.owner));
    if let Err(reason) = present_owner(engine, &owner) {
        return Err(ProcessorError::field("", reason));
    }
    Ok(check_all(spec, &|operation, resource| engine.access().authorize(&owner, operation, resource))?)
}

/// Why a processor may not run now, if it may not.
pub(crate) fn why_denied(engine: &EngineHandle, processor: &ProcessorImage) -> Option<String> {
    let owner = engine.owner(&processor.owner);
    present_owner(engine, &owner).err().or_else(|| {
        let denied =
            check_all(&processor.spec, &|operation, resource| engine.check_access(&owner, operation, resource))
                .err()?;
        Some(format!("its owner {denied}"))
    })
}

/// "is disabled" or "was deleted", if an owner is. The grants of `everyone` must not keep its work running.
pub fn owner_absence(engine: &EngineHandle, owner: &Principal) -> Option<&'static str> {
    engine.image().access.owner(owner).err().map(OwnerAbsence::as_str)
}

/// The owner for whom a processor writes, or why it has none now.
pub(crate) fn present_owner(engine: &EngineHandle, owner: &Principal) -> Result<Owner, String> {
    let present = engine.image().access.owner(owner);
    present.map_err(|absence| format!("its owner {owner} {absence}; an operator can name another owner"))
}

/// A cycle in words, with only the processors that `who` may describe.
pub(crate) fn describe_cycle(engine: &EngineHandle, who: &Principal, cycle: &Cycle) -> String {
    cycle.describe(|name| engine.check_access(who, Operation::Describe, Resource::Processor(name)).is_ok())
}

/// The owner of a processor, as the user of its modules.
pub(crate) fn module_user(engine: &EngineHandle, processor: &ProcessorImage) -> ModuleUser {
    engine.module_user(&engine.owner(&processor.owner), read_topics(&processor.spec))
}

/// The topics that a processor's log, state and errors may quote: its sources and its rules topics.
pub(crate) fn read_topics(spec: &ProcessorSpec) -> Arc<[TopicName]> {
    source_topics(spec).iter().chain(spec.rules_topics()).cloned().collect()
}

/// The [`read_topics`] in words, for a message.
pub(crate) fn describe_read_topics(spec: &ProcessorSpec) -> &'static str {
    if spec.rules_topics().is_empty() { "sources" } else { "rules topics and sources" }
}

/// The topics whose records a processor processes.
pub(crate) fn source_topics(spec: &ProcessorSpec) -> Arc<[TopicName]> {
    match &spec.sql.query {
        Some(query) => query.topics.iter().cloned().collect(),
        None => spec.sources.iter().map(|source| source.topic.clone()).collect(),
    }
}

/// Whether a topic connects two stages of the processor's own query.
pub(crate) fn is_between_stages(spec: &ProcessorSpec, topic: &TopicName) -> bool {
    spec.sql.query.as_ref().is_some_and(|query| {
        query.stages.iter().any(|stage| stage != query.name() && StateLayout::rows_name(stage) == *topic)
    })
}

fn check_all(spec: &ProcessorSpec, check: Check<'_>) -> Result<(), Denied> {
    check_inputs(spec, check)?;
    let sinks = spec.sinks().filter(|sink| !is_between_stages(spec, sink));
    sinks.chain(spec.late_topic()).try_for_each(|topic| check(Operation::Write, Resource::Topic(topic)))?;
    match &spec.on_error.then {
        Then::DeadLetter(Some(topic)) => check(Operation::Write, Resource::Topic(topic)),
        Then::DeadLetter(None) => check_default_dead_letters(spec, check),
        Then::Skip | Then::Pause => Ok(()),
    }
}

fn check_default_dead_letters(spec: &ProcessorSpec, check: Check<'_>) -> Result<(), Denied> {
    // A document with a source whose name is too long for that is invalid.
    let mut topics = spec.sources.iter().flat_map(|source| dead_letter::topic_of(&source.topic));
    let Err(denied) = topics.try_for_each(|topic| check(Operation::Write, Resource::Topic(&topic))) else {
        return Ok(());
    };
    let cause = match denied.cause {
        DenialCause::NoGrant if spec.sql.query.is_some() => DenialCause::DeadLettersOfQuery,
        DenialCause::NoGrant => DenialCause::DeadLettersOfProcessor,
        cause => cause,
    };
    Err(Denied { cause, ..denied })
}
