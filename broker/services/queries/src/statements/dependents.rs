//! What a plain statement does with the dependents that it affects: they keep running, their readers are warned, and
//! the response names them. Not here: which dependents are affected (`levada_processors`), and the rebuilds of `levada
//! apply` (`project`).

use std::collections::BTreeSet;

use levada_metadata::{Flaw, Image};
use levada_model::{ProcessorName, Resource, TopicName, Warning};
use levada_processors::{Damage, Dependents, ReaderEffects, SourceChange, StatementChange};

use super::Attempt;

impl Attempt<'_> {
    /// Gives a statement's change its effects on the dependents of a topic, and returns the warnings about them.
    /// `after` has the new declarations.
    pub(super) async fn treat_dependents(
        &self,
        topic: &TopicName,
        source_change: SourceChange,
        after: &Image,
        change: &mut StatementChange,
    ) -> Vec<Warning> {
        let dependents = Dependents::find(&self.image, after, topic, source_change, BTreeSet::new());
        change.result_updates.extend(dependents.updates());
        let mut warnings = self.damage_warnings(&dependents);
        let mut readers = ReaderEffects::default();
        // Without the groups' coordinators, the statement still runs.
        _ = dependents.add_repeats(&self.service.engine, self.who, &mut readers).await;
        warnings.extend(readers.consequences.into_iter().map(Warning::advice));
        if dependents.loses_used_history(topic) {
            warnings.push(Warning::advice(format!(
                "{topic} loses the earlier versions of its rows, so a rebuild joins old records with its present rows"
            )));
        }
        warnings
    }

    /// The warnings for the author of a change about its affected dependents.
    pub(super) fn damage_warnings(&self, dependents: &Dependents) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for (name, damage) in &dependents.affected {
            match damage {
                Damage::Flaw(flaw) => warnings.push(self.dependent_warning(name, flaw)),
                Damage::LostColumns(lost) => {
                    warnings.extend(lost.iter().map(|lost| self.column_warning(name, lost.clone())));
                }
            }
        }
        warnings
    }

    /// The warning for the author of a change that gives the result of a processor or query this flaw.
    pub(super) fn dependent_warning(&self, processor: &ProcessorName, flaw: &Flaw) -> Warning {
        match self.visible_result(processor) {
            Some(name) => Warning::new(flaw.code(), flaw.advice(name)).about(name, format!("{name} {}", flaw.effect())),
            None => Warning::new(
                flaw.code(),
                "a query that you may not see is computed from the earlier rows; its readers are warned",
            ),
        }
    }

    fn column_warning(&self, query: &ProcessorName, lost: Warning) -> Warning {
        match self.visible_result(query) {
            Some(name) => lost.about(name, format!("{name} may be wrong")),
            None => lost.without_details(
                "a query that you may not see reads a column that is removed or changed; its readers are warned",
            ),
        }
    }

    fn visible_result(&self, processor: &ProcessorName) -> Option<&TopicName> {
        let spec = &self.image.processors.get(processor)?.spec;
        let name = spec.sql.query.as_ref().map_or(&spec.sink, |query| &query.writes);
        self.catalog().sees(Resource::Processor(processor)).then_some(name)
    }
}
