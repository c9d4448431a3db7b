//! The serialized form of commands and their results: JSON with a format number. A form that this version does not know is
//! an error and never skipped, since a node that skipped a command would have another image than all others.
//!
//! A new command, or a new field, needs a new format number. Each command has the oldest format that can express it, so that
//! the nodes of an older version can read it during an upgrade.

use levada_model::ModuleWorld;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::sql::has_schemas;
use crate::{Applied, Command, ModuleUse, Refusal, Rollback, StoreChange};

/// Formats 1 and 2 were never stored or sent.
const FIRST_FORMAT: u32 = 3;
/// It adds the start of an epoch to the proposals of leaders.
const EPOCH_START_FORMAT: u32 = 4;
/// It adds the [newer fields](crate::ProcessorSpec::newer_field) of a processor's document.
const DOCUMENT_FORMAT: u32 = 5;
/// It adds the commands about principals, the keys of nodes, and the audit topic.
const ACCESS_FORMAT: u32 = 6;
/// It adds declarations, lists of commands, and the [fields of SQL](crate::ProcessorSpec::sql_field) in a processor's document.
const SQL_FORMAT: u32 = 7;
/// It adds the commands about the object store.
const STORE_FORMAT: u32 = 8;
/// It adds rebalances, new partitions that are spread by topic, and the listeners of nodes.
const UPKEEP_FORMAT: u32 = 9;
/// It adds the health of the object store.
const HEALTH_FORMAT: u32 = 10;
/// It adds the restore of one topic.
const RESTORE_TOPIC_FORMAT: u32 = 11;
/// It adds stateful modules and the [own fields of a source](crate::ProcessorSpec::stateful_field) to a processor's document, and
/// the trials of modules.
const STATEFUL_FORMAT: u32 = 12;
/// It adds the [fields for inner queries](crate::ProcessorSpec::relation_field) to a processor's document.
const RELATIONS_FORMAT: u32 = 13;
/// It adds the changes of the schema registry, and the formats with schemas in declarations and in a processor's document.
const SCHEMAS_FORMAT: u32 = 14;
/// It adds webhooks, also as the cause of a rollback.
const WEBHOOKS_FORMAT: u32 = 15;
/// It adds the fields of feature level 15, such as a topic's default of `wire.format`.
const LEVEL_15_FORMAT: u32 = 16;
/// The newest format.
const FORMAT: u32 = LEVEL_15_FORMAT;

/// Bytes that are no command or result that this version knows.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SerializedError {
    /// A newer version of the broker wrote them.
    #[error("format {format} is newer than {FORMAT}, the newest that this version reads; upgrade the broker")]
    NewerFormat {
        /// Their format number.
        format: u32,
    },
    /// They are damaged, or of an unknown kind.
    #[error("it cannot be read: {0}")]
    Invalid(String),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CommandForm<C> {
    format: u32,
    command: C,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ResultForm {
    format: u32,
    result: ResultKind,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ResultKind {
    Applied(Applied),
    Refused(Refusal),
}

/// The format number alone.
#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

impl Command {
    /// The serialized form.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(&CommandForm { format: self.format(), command: self }).expect("plain data has a JSON form")
    }

    /// Reads the serialized form.
    ///
    /// # Errors
    /// When this version does not know the format or the command.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, SerializedError> {
        read::<CommandForm<Self>>(bytes).map(|form| form.command)
    }

    fn format(&self) -> u32 {
        match self {
            Self::AlterIsr(entries) if entries.iter().any(|entry| entry.change.epoch_start.is_some()) => {
                EPOCH_START_FORMAT
            }
            Self::CreateTopic { follows_confluent: true, .. } => LEVEL_15_FORMAT,
            Self::RestoreTopic(spec) if spec.follows_confluent => LEVEL_15_FORMAT,
            Self::PutWebhook { webhook, .. } if webhook.replies.is_some() => LEVEL_15_FORMAT,
            Self::PutWebhook { .. }
            | Self::DeleteWebhook { .. }
            | Self::RollBackModule { cause: Rollback::Failure { by: ModuleUse::Webhook(_), .. }, .. } => {
                WEBHOOKS_FORMAT
            }
            Self::LimitModule { .. } | Self::OwnTable { .. } => LEVEL_15_FORMAT,
            Self::PutProcessor { spec, .. } if spec.needs_level_15() => LEVEL_15_FORMAT,
            Self::ChangeRegistry(change) if change.needs_level_15() => LEVEL_15_FORMAT,
            Self::ChangeRegistry(_) => SCHEMAS_FORMAT,
            Self::Declare { declaration: Some(text), .. } if has_schemas(text) => SCHEMAS_FORMAT,
            Self::PutProcessor { spec, .. } if spec.sql.schema_field.is_some() => SCHEMAS_FORMAT,
            Self::TryModule { .. } | Self::RollBackModule { .. } => STATEFUL_FORMAT,
            Self::PutModule { version, .. } if version.worlds.contains(&ModuleWorld::Stateful) => STATEFUL_FORMAT,
            Self::RestoreTopic(_) | Self::ChangeStore(StoreChange::ReserveTopic { .. }) => RESTORE_TOPIC_FORMAT,
            Self::ChangeStore(StoreChange::ChangeHealth { .. }) => HEALTH_FORMAT,
            Self::ChangeTiers(_) | Self::CommitTable { .. } | Self::ChangeStore(_) => STORE_FORMAT,
            Self::Rebalance(_) | Self::SetListeners { .. } => UPKEEP_FORMAT,
            Self::Spread(command) => command.format().max(UPKEEP_FORMAT),
            Self::All(commands) => commands.iter().map(Self::format).fold(SQL_FORMAT, u32::max),
            Self::Declare { .. } | Self::DeclareFunction { .. } => SQL_FORMAT,
            Self::PutProcessor { spec, .. } if spec.relation_field().is_some() => RELATIONS_FORMAT,
            Self::PutProcessor { spec, .. } if spec.stateful_field().is_some() => STATEFUL_FORMAT,
            Self::PutProcessor { spec, .. } if spec.sql_field().is_some() => SQL_FORMAT,
            Self::PutProcessor { spec, .. } if spec.newer_field().is_some() => DOCUMENT_FORMAT,
            Self::ResetPositions { with: Some(command), .. } => command.format(),
            Self::Audited { command, .. } => command.format().max(ACCESS_FORMAT),
            Self::ChangeAccess(_)
            | Self::ChangeTrust(_)
            | Self::SetProcessorOwner { .. }
            | Self::ForgetAudit { .. } => ACCESS_FORMAT,
            _ => FIRST_FORMAT,
        }
    }
}

/// The serialized form of a command's result.
#[must_use]
pub fn encode_result(result: &Result<Applied, Refusal>) -> Vec<u8> {
    let result = match result {
        Ok(applied) => ResultKind::Applied(*applied),
        Err(refusal) => ResultKind::Refused(refusal.clone()),
    };
    serde_json::to_vec(&ResultForm { format: FIRST_FORMAT, result }).expect("plain data has a JSON form")
}

/// Reads the serialized form of a command's result.
///
/// # Errors
/// When this version does not know the format or the result.
pub fn decode_result(bytes: &[u8]) -> Result<Result<Applied, Refusal>, SerializedError> {
    Ok(match read::<ResultForm>(bytes)?.result {
        ResultKind::Applied(applied) => Ok(applied),
        ResultKind::Refused(refusal) => Err(refusal),
    })
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, SerializedError> {
    match parse(bytes)? {
        FormatOnly { format: FIRST_FORMAT..=FORMAT } => parse(bytes),
        FormatOnly { format } if format > FORMAT => Err(SerializedError::NewerFormat { format }),
        FormatOnly { format } => Err(SerializedError::Invalid(format!("format {format} was never used"))),
    }
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, SerializedError> {
    serde_json::from_slice(bytes).map_err(|error| SerializedError::Invalid(error.to_string()))
}
