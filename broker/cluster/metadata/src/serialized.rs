//! The serialized form of commands and their results: JSON with a format number. A form that this version does not know
//! is an error and never skipped, since a node that skipped a command would have another image than all others.
//!
//! A command has the format of the previous release unless it [needs the upgrade](Command::needs_upgrade), so that
//! the nodes of that release can read it.

use levada_access::AccessChange;
use levada_model::FEATURE_LEVEL;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{Applied, Command, RebuildChange, Refusal};

/// Formats 1 and 2 were never stored or sent.
const FIRST_FORMAT: u32 = 3;
/// The format of this release. Since level 15, each release has added one format.
const FORMAT: u32 = FEATURE_LEVEL + 1;
const PREVIOUS_FORMAT: u32 = FORMAT - 1;

/// Bytes that are no command or result that this version knows.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SerializedError {
    /// A newer version of the broker wrote the data.
    #[error("format {format} is newer than {FORMAT}, the newest that this version reads; upgrade the broker")]
    NewerFormat {
        /// The format number of the data.
        format: u32,
    },
    /// The data is damaged, or of an unknown kind.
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
    pub fn to_bytes(&self) -> Vec<u8> {
        let format = if self.needs_upgrade() { FORMAT } else { PREVIOUS_FORMAT };
        serde_json::to_vec(&CommandForm { format, command: self }).expect("plain data has a JSON form")
    }

    /// Reads the serialized form.
    ///
    /// # Errors
    /// When this version does not know the format or the command.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, SerializedError> {
        read::<CommandForm<Self>>(bytes).map(|form| form.command)
    }

    /// Whether the previous release cannot read the command, so that it may be proposed only after the upgrade.
    pub fn needs_upgrade(&self) -> bool {
        match self {
            Self::All(commands) => commands.iter().any(Self::needs_upgrade),
            Self::Audited { command, .. } | Self::Spread(command) => command.needs_upgrade(),
            Self::ChangeAccess(changes) => changes.contains(&AccessChange::RequireLogin),
            Self::NoteDefaultRetention { .. } | Self::NoteMixedKeys { .. } | Self::NoteReadPositions(_) => true,
            Self::PutProcessor { spec, .. } => spec.needs_upgrade(),
            Self::Rebuild { change: RebuildChange::Begin { shadows, .. }, .. } => {
                shadows.iter().any(|shadow| shadow.processor.spec.needs_upgrade())
            }
            Self::ResetPositions { with, .. } => with.as_deref().is_some_and(Self::needs_upgrade),
            _ => false,
        }
    }
}

/// The serialized form of a command's result.
pub fn encode_result(result: &Result<Applied, Refusal>) -> Vec<u8> {
    let result = match result {
        Ok(applied) => ResultKind::Applied(*applied),
        Err(refusal) => ResultKind::Refused(refusal.clone()),
    };
    serde_json::to_vec(&ResultForm { format: PREVIOUS_FORMAT, result }).expect("plain data has a JSON form")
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
