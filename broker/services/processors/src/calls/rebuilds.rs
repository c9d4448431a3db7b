//! Rebuilds: the calls of statements. Not here: their steps (`rebuild`).

use std::sync::Arc;

use levada_api::{RebuildStatus, RebuiltTable};
use levada_metadata::{Command, Image, RebuildChange, RebuildPhase, ResultUpdate, RowChanges};
use levada_model::{Operation, Principal, ProcessorName, Resource, TopicName};
use levada_threads::boxed;

use crate::changes::statements::StatementChange;
use crate::definition::Definition;
use crate::error::ProcessorError;
use crate::rebuild::effects::{Confirmations, RebuildEffect};
use crate::service::ProcessorService;
use crate::types::ProcessorInfo;

impl ProcessorService {
    /// Checks the permissions for a rebuild, and returns what it would do to each result. It changes nothing. `changes`
    /// were planned with `known`. They have all queries that write or read a result, each after those whose result it
    /// reads. The caller is going to store `earlier_updates` before it starts the rebuild.
    #[boxed]
    pub async fn assess_rebuild(
        &self,
        who: &Principal,
        known: &Image,
        changes: &[StatementChange],
        earlier_updates: &[(TopicName, ResultUpdate)],
    ) -> Result<Vec<RebuildEffect>, ProcessorError> {
        self.processors.assess_rebuild(who, known, changes, earlier_updates).await
    }

    /// Stores that rebuild, which then runs by itself. Topics and schemas are created now, and all else at its end.
    /// Returns its effects, or none, and changes nothing, if it must be planned again with a newer image.
    #[boxed]
    pub async fn start_rebuild(
        &self,
        who: &Principal,
        known: Arc<Image>,
        changes: Vec<StatementChange>,
        confirmed: &Confirmations,
    ) -> Result<Option<Vec<RebuildEffect>>, ProcessorError> {
        self.processors.start_rebuild(who, &known, &changes, confirmed).await
    }

    /// Ends the rebuild that has this query while it builds, or forgets the one that has failed.
    #[boxed]
    pub async fn cancel_rebuild(&self, who: &Principal, query: &ProcessorName) -> Result<(), ProcessorError> {
        self.engine.access().authorize(who, Operation::Alter, Resource::Processor(query))?;
        let Some(rebuild) = self.engine.image().last_rebuild_of(query).cloned() else {
            return Err(ProcessorError::Rebuild(format!("{query} has no rebuild to cancel")));
        };
        let change = match rebuild.phase {
            RebuildPhase::Building => RebuildChange::Fail(format!("{who} has cancelled it")),
            RebuildPhase::Failed => RebuildChange::Forget,
            RebuildPhase::Overtaking | RebuildPhase::Copying => {
                let reason = format!("the rebuild of {query} is publishing its rows, and cannot be cancelled any more");
                return Err(ProcessorError::Rebuild(reason));
            }
        };
        let command = Command::Rebuild { id: rebuild.id.clone(), change };
        self.processors.propose_if(who, command, None, &|_| true).await.map(drop)
    }

    /// The running or failed rebuild of a processor that `who` may see. Its message can quote the records of any of its
    /// queries, so it is only for the user who has started it, and for operators.
    pub fn rebuild_status(&self, who: &Principal, name: &ProcessorName) -> Option<RebuildStatus> {
        let image = self.engine.image();
        let rebuild = image.last_rebuild_of(name)?;
        let phase = match rebuild.phase {
            RebuildPhase::Building => levada_api::RebuildPhase::Building,
            RebuildPhase::Overtaking | RebuildPhase::Copying => levada_api::RebuildPhase::Publishing,
            RebuildPhase::Failed => levada_api::RebuildPhase::Failed,
        };
        let may_read =
            rebuild.owner == *who || self.engine.check_access(who, Operation::Alter, Resource::Cluster).is_ok();
        Some(RebuildStatus {
            phase,
            percent: rebuild.percent,
            message: if may_read { rebuild.message.clone() } else { None },
        })
    }

    /// What the last rebuild has changed in the table that a processor writes, if `who` may describe that table.
    pub fn rebuilt_table(&self, who: &Principal, name: &ProcessorName) -> Option<RebuiltTable> {
        let image = self.engine.image();
        let spec = &image.processors.get(name)?.spec;
        let RowChanges { added, changed, removed } = image.results.get(&spec.sink)?.rebuilt_rows?;
        self.engine.check_access(who, Operation::Describe, Resource::Topic(&spec.sink)).ok()?;
        let name = spec.sql.query.as_ref().map_or(&spec.sink, |query| &query.writes).to_string();
        Some(RebuiltTable { name, added, changed, removed })
    }

    /// Describes a processor that a rebuild will create, so that a client can follow a rebuild of only new queries.
    pub(super) async fn describe_new_stage(
        &self,
        who: &Principal,
        name: &ProcessorName,
    ) -> Result<ProcessorInfo, ProcessorError> {
        let image = self.engine.image();
        let stage = image.rebuild_of(name).and_then(|rebuild| rebuild.stages.iter().find(|stage| stage.name == *name));
        if let (None, Some(status)) = (stage, self.rebuild_status(who, name)) {
            return Err(ProcessorError::Rebuild(format!("the rebuild that creates {name} has {status}")));
        }
        let definition = Definition::get(&image, stage.map_or(name, |stage| &stage.shadow))?;
        Ok(ProcessorInfo { name: name.clone(), ..self.processors.info(&definition).await? })
    }
}
