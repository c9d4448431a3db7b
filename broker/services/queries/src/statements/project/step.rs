//! What a request does to one definition. Not here: how that is decided (`comparison`), and when it takes effect
//! (`phases`).

use levada_api::ChangeAction;
use levada_metadata::{ProcessorSpec, QuerySpec};
use levada_model::TopicName;
use levada_processors::Dependents;
use levada_sql::plan::ObjectKind;

use super::definitions::Definition;
use super::imagined::Draft;

pub(super) struct Step {
    pub(super) definition: Definition,
    /// The indexes of the earlier steps that it needs.
    pub(super) needs: Vec<usize>,
    pub(super) draft: Draft,
    pub(super) outcome: Outcome,
    /// Why the step's query changes.
    pub(super) cause: Option<String>,
    /// Whether a column of its result takes the place of another one, and so is NULL in the earlier rows.
    pub(super) renames_column: bool,
    /// The dependents of each materialized view whose rows this step changes.
    pub(super) dependents: Vec<Dependents>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Kept,
    Created,
    /// A new query that the rebuild computes, because its source or its sink is rebuilt.
    CreatedInRebuild,
    /// The records stay, and a query continues with its state.
    Replaced,
    /// The rebuild replaces the records of its query's sink.
    Rebuilt,
}

impl Step {
    pub(super) fn specs(&self) -> impl Iterator<Item = &ProcessorSpec> {
        self.draft.change.stages.iter().map(|(_, spec)| &**spec)
    }

    pub(super) fn query(&self) -> Option<&QuerySpec> {
        self.specs().next()?.sql.query.as_ref()
    }

    pub(super) fn sink(&self) -> Option<&TopicName> {
        self.draft.change.stages.last().map(|(_, spec)| &spec.sink)
    }

    /// Whether the rebuild computes its query, which may be a new one.
    pub(super) fn is_rebuilt(&self) -> bool {
        matches!(self.outcome, Outcome::CreatedInRebuild | Outcome::Rebuilt)
    }

    /// Whether the step is an `INSERT`, which declares nothing.
    pub(super) fn is_insert(&self) -> bool {
        self.definition.outline.kind.is_none()
    }

    pub(super) fn keeps_state(&self) -> bool {
        self.outcome == Outcome::Replaced && self.query().is_some() && !self.is_materialized()
    }

    /// Whether the step creates or replaces a materialized view.
    pub(super) fn changes_view(&self) -> bool {
        self.is_materialized() && self.outcome != Outcome::Kept
    }

    /// A materialized view is never a part of a rebuild. It computes all its rows with each change.
    pub(super) fn is_materialized(&self) -> bool {
        self.definition.outline.kind == Some(ObjectKind::MaterializedView)
    }
}

impl Outcome {
    /// Returns the outcome's name in the plan that the client gets.
    pub(super) fn action(self) -> ChangeAction {
        match self {
            Self::Kept => ChangeAction::Keep,
            Self::Created | Self::CreatedInRebuild => ChangeAction::Create,
            Self::Replaced => ChangeAction::Replace,
            Self::Rebuilt => ChangeAction::Rebuild,
        }
    }
}
