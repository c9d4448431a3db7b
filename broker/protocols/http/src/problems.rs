//! Errors of the engine as problems: which error has which code, and what else its response contains. One file for each
//! operation.
//!
//! Not here: problems as responses (`response`), and requests that never reach the engine.

pub(crate) mod access;
pub(crate) mod cluster;
pub(crate) mod fetch;
pub(crate) mod groups;
pub(crate) mod inlets;
mod mirrors;
pub(crate) mod modules;
pub(crate) mod processors;
pub(crate) mod produce;
pub(crate) mod queues;
mod redrive;
pub(crate) mod registry;
pub(crate) mod sql;
pub(crate) mod store;
mod topics;
pub(crate) mod transactions;

use levada_api::{Effect, ErrorCode, Problem, echo};
use levada_engine::FenceError;
use levada_extension::{ModuleCallError, StopCause};
use levada_model::{Denied, GroupName, NameError, TopicName};

/// 401 if the client has to log in again, else 403.
pub(crate) fn denied(error: &Denied) -> Problem {
    Problem::new(if error.needs_login() { ErrorCode::Unauthenticated } else { ErrorCode::Denied }, error.to_string())
}

pub(crate) fn topic_name(error: &NameError) -> Problem {
    Problem::new(ErrorCode::InvalidTopicName, error.to_string())
}

/// Reads the name of a topic that is at `pointer` in a body.
pub(crate) fn topic_at(name: &str, pointer: &str) -> Result<TopicName, Problem> {
    TopicName::new(name).map_err(|error| topic_name(&error).at(pointer, error.to_string()))
}

/// Adds the problem's whole detail as the error of the field at `pointer`.
pub(crate) fn blame_field(problem: Problem, pointer: &str) -> Problem {
    let detail = problem.detail.clone();
    problem.at(pointer, detail)
}

pub(crate) fn group_name(error: &NameError) -> Problem {
    Problem::new(ErrorCode::InvalidGroupName, error.to_string())
}

/// A field of the body with an invalid value; `detail` is about this field alone.
pub(crate) fn invalid_field(pointer: impl Into<String>, detail: impl Into<String>) -> Problem {
    let pointer = pointer.into();
    let detail = detail.into();
    let named = if pointer.is_empty() { detail.clone() } else { format!("{pointer}: {detail}") };
    Problem::new(ErrorCode::InvalidField, named).at(pointer, detail)
}

/// A module that failed; `detail` names it.
fn module_fault(fault: &ModuleCallError, detail: String) -> Problem {
    let code = match fault {
        ModuleCallError::Off => ErrorCode::ModulesOff,
        ModuleCallError::Busy(_) => ErrorCode::Overloaded,
        ModuleCallError::Stopped { cause: StopCause::Deadline, .. } => ErrorCode::ModuleTimeout,
        ModuleCallError::NotLoaded { .. } => ErrorCode::ModuleFailed,
        // The result of a module depends only on the request, so a retry fails too.
        _ => return Problem::new(ErrorCode::ModuleFailed, detail).not_retryable(),
    };
    Problem::new(code, detail)
}

/// The group has no such member, whether it was one before or not.
pub(crate) fn unknown_member(group: &GroupName, member: &str) -> Problem {
    let detail = format!("group {group} has no member {:?}; join again", echo(member));
    Problem::new(ErrorCode::UnknownMember, detail)
}

/// A change that the disk does not accept; `detail` names the change.
fn fenced(error: &FenceError, detail: String) -> Problem {
    Problem::new(ErrorCode::LogFenced, detail).effect(effect(error.possible))
}

/// The effect of a write that failed with the disk, or in the cluster.
fn effect(is_possible: bool) -> Effect {
    if is_possible { Effect::Possible } else { Effect::None }
}
