//! The calls of clients: store, describe and delete inlets. The permissions on an inlet are those on its topic.

use std::sync::Arc;

use levada_access::Secret;
use levada_api::{Inlet, InletDecoder, PutInlet, SecretText};
use levada_metadata::{Command, Image, InletImage, InletLogin};
use levada_model::limits::{INLET_DOCUMENT_BYTES_MAX, INLET_OLD_SECRET_MS_DEFAULT, INLETS_MAX};
use levada_model::{InletName, ModuleRef, Operation, Principal, Resource, ShareUse, Timestamp, TopicName, check_share};
use levada_threads::boxed;

use crate::decoder::Decoder;
use crate::error::InletError;
use crate::service::{InletService, document_of, permissions};
use crate::settings::InletSettings;

/// The `url` of each returned inlet is only its path.
impl InletService {
    /// Creates or replaces an inlet. Returns it, and whether it is new. The caller has checked the options.
    ///
    /// # Errors
    /// Without Alter and Write on the topic, Read on the decoder, and Alter on the earlier topic. When the document is
    /// wrong.
    #[boxed]
    pub async fn put(
        &self,
        who: &Principal,
        name: &InletName,
        document: PutInlet,
        is_dry_run: bool,
    ) -> Result<(Inlet, bool), InletError> {
        let engine = &self.engine;
        let topic = TopicName::new(&document.topic).map_err(|error| InletError::field("/topic", error))?;
        engine.access().authorize(who, Operation::Alter, Resource::Topic(&topic))?;
        engine.catch_up().await?;
        loop {
            let image = engine.image();
            let old = image.inlets.get(name);
            if let Some(old) = old {
                engine.access().authorize(who, Operation::Alter, Resource::Topic(&old.topic))?;
            }
            let new = Arc::new(to_image(&document, old.map(Arc::as_ref), who, &topic, engine.now())?);
            for (operation, resource) in permissions(&new) {
                engine.access().authorize(who, operation, resource)?;
            }
            if let Some(old) = old
                && old.document == new.document
                && old.login == new.login
                && self.why_waiting(old).is_none()
            {
                return Ok((Inlet { changed: Some(false), ..self.describe(name, old)? }, false));
            }
            // The stored owner may lack the groups of the caller's login.
            self.check_owner(&new)?;
            check_count(&image, who, name)?;
            image.check_unmirrored(&topic).map_err(|refusal| InletError::field("/topic", refusal))?;
            check_partition(&image, &topic, &document)?;
            let mut modules = Vec::new();
            if let Some(decoder) = Decoder::of(engine, name, &new) {
                modules.push(decoder.check(who).await?);
            }
            let inlet = Inlet { changed: Some(true), ..self.describe(name, &new)? };
            if is_dry_run {
                return Ok((inlet, false));
            }
            let command = Command::PutInlet { name: name.clone(), inlet: new };
            let change = engine
                .propose_if(who, command, &|newest| {
                    newest.inlets.get(name) == old
                        && check_count(newest, who, name).is_ok()
                        && engine.are_modules_active(&modules)
                })
                .await?;
            if change.is_some() {
                return Ok((inlet, old.is_none()));
            }
        }
    }

    /// The inlets whose topics the principal may describe.
    #[boxed]
    pub async fn list(&self, who: &Principal) -> Result<Vec<Inlet>, InletError> {
        let image = self.newest_image().await;
        let visible = image.inlets.iter().filter(|(_, inlet)| self.is_visible(who, inlet));
        visible.map(|(name, inlet)| self.describe(name, inlet)).collect()
    }

    /// An inlet, if the principal may do this operation with its topic.
    #[boxed]
    pub async fn get(&self, who: &Principal, name: &InletName, operation: Operation) -> Result<Inlet, InletError> {
        let inlet = self.find(who, name, operation).await?;
        self.describe(name, &inlet)
    }

    /// Deletes an inlet. Its open requests continue.
    #[boxed]
    pub async fn delete(&self, who: &Principal, name: &InletName) -> Result<(), InletError> {
        loop {
            let old = self.find(who, name, Operation::Alter).await?;
            let command = Command::DeleteInlet { name: name.clone() };
            if self.engine.propose_if(who, command, &|newest| newest.inlets.get(name) == Some(&old)).await?.is_some() {
                return Ok(());
            }
        }
    }

    async fn find(
        &self,
        who: &Principal,
        name: &InletName,
        operation: Operation,
    ) -> Result<Arc<InletImage>, InletError> {
        let image = self.newest_image().await;
        let inlet = image.inlets.get(name).filter(|inlet| self.is_visible(who, inlet));
        let inlet = inlet.ok_or_else(|| InletError::NotFound(name.clone()))?;
        self.engine.access().authorize(who, operation, Resource::Topic(&inlet.topic))?;
        Ok(inlet.clone())
    }

    async fn newest_image(&self) -> Arc<Image> {
        // Without a quorum, it is what this node knows.
        let _ = self.engine.catch_up().await;
        self.engine.image()
    }

    /// A ticket may describe its topics, but not their inlets.
    fn is_visible(&self, who: &Principal, inlet: &InletImage) -> bool {
        who.read_login(|login| login.ticket_topics.is_none())
            && self.engine.check_access(who, Operation::Describe, Resource::Topic(&inlet.topic)).is_ok()
    }

    fn describe(&self, name: &InletName, inlet: &InletImage) -> Result<Inlet, InletError> {
        Ok(Inlet {
            name: name.to_string(),
            url: format!("/in/{name}"),
            owner: self.engine.owner(&inlet.owner).to_string(),
            waiting: self.why_waiting(inlet),
            document: document_of(inlet)?,
            has_secret: matches!(inlet.login, InletLogin::Secret { .. }),
            needs_secret: inlet.login == InletLogin::MissingSecret,
            old_secret_until: match inlet.login {
                InletLogin::Secret { old: Some((_, until)), .. } if self.engine.now() < until => Some(until.0),
                _ => None,
            },
            changed: None,
            health: None,
        })
    }
}

/// Checks a document, and returns the row that replaces `old`.
fn to_image(
    document: &PutInlet,
    old: Option<&InletImage>,
    who: &Principal,
    topic: &TopicName,
    now: Timestamp,
) -> Result<InletImage, InletError> {
    if topic.is_internal() {
        return Err(InletError::field("/topic", format!("{topic} is the broker's own topic; choose another one")));
    }
    let text = serde_json::to_string(&document.without_secret()).expect("plain data has a JSON form");
    if text.len() + document.secret.as_ref().map_or(0, |secret| secret.0.len()) > INLET_DOCUMENT_BYTES_MAX {
        return Err(InletError::field(
            "",
            format!("the definition of an inlet has at most {INLET_DOCUMENT_BYTES_MAX} bytes"),
        ));
    }
    let login = next_login(document, old, now)?;
    InletSettings::new(document, &login)?;
    Ok(InletImage {
        owner: who.without_login(),
        created_at: old.map_or(now, |old| old.created_at),
        topic: topic.clone(),
        document: text,
        decoder: document.decoder.as_ref().map(to_decoder).transpose()?,
        login,
    })
}

/// Stored secrets stay only while requests prove them in the same way. Otherwise a user who does not know a secret
/// could make the inlet store the header that has it.
fn next_login(document: &PutInlet, old: Option<&InletImage>, now: Timestamp) -> Result<InletLogin, InletError> {
    let mut login = old.map_or(InletLogin::Token, |old| old.login.clone());
    if let (Some(old), InletLogin::Secret { .. }) = (old, &login)
        && let before = document_of(old)?
        && (before.preset != document.preset
            || before.signature != document.signature
            || before.secret_in != document.secret_in)
    {
        if document.secret.is_none() {
            return Err(InletError::field(
                "/secret",
                "preset, signature or secret_in has changed; give the secret again",
            ));
        }
        login = InletLogin::MissingSecret;
    }
    let end = Timestamp(now.0.saturating_add_unsigned(document.old_secret_ms.unwrap_or(INLET_OLD_SECRET_MS_DEFAULT)));
    if let Some(SecretText(text)) = &document.secret {
        if text.is_empty() || text.trim() != text {
            return Err(InletError::field("/secret", "expected a string without spaces or line breaks at its ends"));
        }
        let given = Secret::new(text.clone());
        login = match login {
            InletLogin::Secret { current, old } if current.matches(text) => InletLogin::Secret { current, old },
            InletLogin::Secret { current, .. } => InletLogin::Secret { current: given, old: Some((current, end)) },
            InletLogin::Token | InletLogin::MissingSecret => InletLogin::Secret { current: given, old: None },
        };
    }
    if let InletLogin::Secret { old, .. } = &mut login {
        match (document.old_secret_ms, old) {
            // It ends at once, also at a node whose clock is late.
            (Some(0), old) => *old = None,
            (Some(_), Some((_, until))) => *until = end.min(*until),
            _ => {}
        }
    }
    Ok(login)
}

fn to_decoder(decoder: &InletDecoder) -> Result<(ModuleRef, String), InletError> {
    let module =
        ModuleRef::try_from(decoder.module.clone()).map_err(|error| InletError::field("/decoder/module", error))?;
    match &decoder.config {
        None => Ok((module, "{}".to_owned())),
        Some(config) if config.is_object() => Ok((module, config.to_string())),
        Some(_) => Err(InletError::field("/decoder/config", "expected an object")),
    }
}

/// Checks that the principal may have an inlet with this name.
fn check_count(image: &Image, who: &Principal, name: &InletName) -> Result<(), InletError> {
    if image.inlets.contains_key(name) {
        return Ok(());
    }
    let all = image.inlets.len();
    if all >= INLETS_MAX {
        return Err(InletError::TooMany(format!("there are {INLETS_MAX} inlets already; delete one")));
    }
    let own = image.inlets.values().filter(|inlet| inlet.owner == *who).count();
    check_share(who, "inlets", INLETS_MAX, ShareUse { all, own, new: 1 })
        .map_err(|used| InletError::TooMany(format!("{used}: delete one of its own")))
}

fn check_partition(image: &Image, name: &TopicName, document: &PutInlet) -> Result<(), InletError> {
    let Some((topic, text)) = image.topics.get(name).zip(document.options.get("partition")) else { return Ok(()) };
    let count = topic.active_count();
    if text.parse().is_ok_and(|index: u32| index >= count) {
        let reason = format!("{name} has no partition {text}: expected a number below {count}");
        return Err(InletError::field("/options", reason));
    }
    Ok(())
}
