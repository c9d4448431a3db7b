//! Drops the definitions that no file has. Their topics stay.

use levada_api::Fate;
use levada_model::{DefinitionKind, ModuleName, Operation, Resource};
use levada_processors::CatalogEntry;
use levada_sql::plan::ObjectKind;
use levada_sql::{Span, SqlError};

use super::comparison::Comparison;
use super::conflict;
use super::definitions::Definition;
use super::members::member_of;
use super::step::Step;
use crate::catalog::describe_unreadable;
use crate::error::{ApplyError, QueryCause};
use crate::statements::declarations::{DropScope, user_topic};
use crate::statements::texts::StoredText;
use crate::statements::{Attempt, checked_name};

impl Attempt<'_> {
    /// An unreadable definition may use any topic, module or definition, so nothing is known to be unused. That also
    /// holds if the principal may not see it.
    fn check_all_readable(&self) -> Result<(), SqlError> {
        let mut texts = self.image.declarations.values().chain(self.image.functions.values());
        if !texts.any(|text| matches!(CatalogEntry::parse(text), CatalogEntry::Unreadable)) {
            return Ok(());
        }
        let catalog = self.catalog();
        let visible = catalog.unreadable_names(None);
        let cause = describe_unreadable(visible.first().copied().unwrap_or("an object that you may not see"));
        Err(SqlError::invalid(self.span, format!("cannot tell what is unused and may be pruned, because {cause}")))
    }

    fn authorize_drops(&self, pruned: &[&StoredText]) -> Result<(), QueryCause> {
        for StoredText { kind, name, query, .. } in pruned {
            match kind {
                Some(ObjectKind::Function) => {
                    self.authorize(
                        Operation::Delete,
                        Resource::Module(&checked_name(ModuleName::new(name), self.span)?),
                    )?;
                }
                Some(_) => self.authorize(Operation::Delete, Resource::Topic(&user_topic(name, self.span)?))?,
                None => {}
            }
            for stage in query.iter().flat_map(|query| &query.stages) {
                self.authorize(Operation::Delete, Resource::Processor(stage))?;
            }
        }
        Ok(())
    }

    /// The queries end first, so that the order of the declarations does not matter.
    pub(super) async fn drop_all(&self, pruned: &[&StoredText]) -> Result<(), QueryCause> {
        for text in pruned {
            if let Some(query) = &text.query {
                self.service.processors.delete_processor(self.who, query.name(), false).await?;
            }
        }
        for StoredText { kind, name, .. } in pruned {
            let Some(kind) = *kind else { continue };
            while !Attempt::at_present(self.service, self.who).await?.try_drop(kind, name).await? {}
        }
        Ok(())
    }

    async fn try_drop(&self, kind: ObjectKind, name: &str) -> Result<bool, QueryCause> {
        let answer = match kind {
            ObjectKind::Function => self.drop_function(name, Span::default()).await,
            ObjectKind::View => self.drop_view(name, Span::default(), true).await,
            ObjectKind::Stream | ObjectKind::Table | ObjectKind::MaterializedView => {
                self.drop_declaration(kind, name, Span::default(), true, DropScope::Declaration).await
            }
        };
        Ok(answer?.is_some())
    }
}

impl Comparison<'_> {
    /// Selects them, and checks the permissions.
    pub(super) fn select_pruned(&mut self, definitions: &[Definition]) -> Result<(), QueryCause> {
        if self.request.prune_removed || !self.request.prune.is_empty() {
            self.real.check_all_readable()?;
        }
        let surplus = self.stored.iter().filter(|text| !definitions.iter().any(|definition| definition.replaces(text)));
        self.pruned = surplus.filter(|text| self.fate_of(text) == Fate::Deleted).collect();
        self.real.authorize_drops(&self.pruned)
    }

    /// Whether a definition of another kind takes the name of a stored one.
    pub(super) fn is_converted(&self, text: &StoredText) -> bool {
        member_of(text.kind, &text.name).kind == DefinitionKind::Declaration && self.converted.contains(&text.name)
    }

    /// Checks that nothing which stays uses a pruned definition.
    pub(super) fn check_pruned(&self, steps: &[Step]) -> Result<(), ApplyError> {
        for StoredText { name, .. } in self.pruned.iter().filter(|text| text.kind.is_some() && !self.is_converted(text))
        {
            let step = steps.iter().find(|step| step.draft.change.used_names.contains(&name.to_lowercase()));
            let mut others = self.real.image.queries().filter(|query| {
                !self.is_pruned(query) && steps.iter().filter_map(Step::query).all(|new| new.name() != query.name())
            });
            let other =
                others.find(|query| query.reads.iter().chain([&query.writes]).any(|used| used.as_str() == name));
            let user = step
                .map(|step| step.definition.name().to_owned())
                .or(other.map(|query| self.real.describe_query(query)));
            if let Some(user) = user {
                return Err(conflict(format!("{user} uses {name}, which would be pruned: add {name} to the files")));
            }
        }
        Ok(())
    }
}
