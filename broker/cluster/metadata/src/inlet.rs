//! An inlet as the metadata store it. Not here: the meaning of its document (`levada_inlets`).

use std::sync::Arc;

use levada_access::Secret;
use levada_model::{InletName, ModuleRef, Principal, Timestamp, TopicName};
use serde::{Deserialize, Serialize};

use crate::{Applied, Image, Refusal};

/// An inlet in the metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InletImage {
    /// The user who has changed it last; it writes with this user's permissions.
    pub owner: Principal,
    /// Separates its ids from those of a deleted inlet with the same name.
    pub created_at: Timestamp,
    /// The topic that gets its records.
    pub topic: TopicName,
    /// The user's document without the secret, JSON text.
    pub document: String,
    /// The module that decodes its requests, with its config.
    pub decoder: Option<(ModuleRef, String)>,
    /// The credentials that a sender must have.
    pub login: InletLogin,
}

/// What the sender of an inlet must have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum InletLogin {
    /// A token that may write the topic.
    Token,
    /// A secret of the inlet.
    Secret {
        /// The newest secret.
        current: Secret,
        /// The secret before the last change, and the time until which it is valid too.
        old: Option<(Secret, Timestamp)>,
    },
    /// A secret that a backup has left out. The inlet accepts no request.
    MissingSecret,
}

impl InletImage {
    /// The idempotency key for an id of the inlet with this name. No other inlet has that key.
    pub fn key_of(&self, name: &InletName, id: &str) -> String {
        format!("{name} {} {id}", self.created_at.0)
    }

    /// The inlet for a backup.
    pub(crate) fn without_secrets(&self) -> Self {
        let login = if self.login == InletLogin::Token { InletLogin::Token } else { InletLogin::MissingSecret };
        Self { login, ..self.clone() }
    }
}

impl Image {
    pub(crate) fn put_inlet(&mut self, name: &InletName, inlet: &Arc<InletImage>) -> Result<Applied, Refusal> {
        if let Some((module, _)) = &inlet.decoder
            && !self.has_module(module)
        {
            return Err(Refusal::MissingStepModule(module.clone()));
        }
        self.inlets.insert(name.clone(), inlet.clone());
        Ok(Applied::Done)
    }
}
