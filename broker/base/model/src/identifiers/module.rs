//! The digest of a module, and the kinds of work that it can do.

use std::fmt;
use std::str::FromStr;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use crate::encoding::string_form::string_form;

/// The SHA-256 of a module's bytes, as they were uploaded. As text, `sha256:` and 64 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ModuleDigest(pub [u8; 32]);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("invalid digest: expected \"sha256:\" and 64 hex digits")]
pub struct ModuleDigestError;

/// The kind of work that a module can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ModuleWorld {
    /// Chooses partitions for records.
    Partitioner,
    /// Distributes partitions to the members of a group.
    Assignor,
    /// Filters, changes or rejects records (`transform`, `transform-json` or both).
    Transform,
    Aggregator,
    /// Handles records and timers, with a state for each key.
    Stateful,
}

impl ModuleDigest {
    /// The digest of a module's bytes.
    pub fn of(wasm: &[u8]) -> Self {
        Self(Sha256::digest(wasm).into())
    }

    /// The 64 hex digits without the prefix.
    pub fn hex(&self) -> String {
        HEXLOWER.encode(&self.0)
    }
}

impl fmt::Display for ModuleDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", self.hex())
    }
}

impl FromStr for ModuleDigest {
    type Err = ModuleDigestError;

    fn from_str(text: &str) -> Result<Self, ModuleDigestError> {
        let hex = text.strip_prefix("sha256:").ok_or(ModuleDigestError)?;
        let bytes = HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).map_err(|_| ModuleDigestError)?;
        bytes.try_into().map(Self).map_err(|_| ModuleDigestError)
    }
}

string_form!(ModuleDigest);

impl ModuleWorld {
    /// Returns the name of the world in the API and in the WIT package.
    pub fn name(self) -> &'static str {
        match self {
            Self::Partitioner => "partitioner",
            Self::Assignor => "assignor",
            Self::Transform => "transform",
            Self::Aggregator => "aggregator",
            Self::Stateful => "stateful",
        }
    }
}

impl fmt::Display for ModuleWorld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
