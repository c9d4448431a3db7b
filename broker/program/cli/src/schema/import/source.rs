//! The registry that an import reads: how to reach it, and all that it has, in the order in which it can be copied.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use levada_api::registry::{RegistryConfig, SchemaLink, SubjectSchema, left_out_field};
use levada_client::{Client, ClientError, ClientOptions};
use levada_model::json::Tree;
use serde::de::DeserializeOwned;

use crate::connection::{read_pem, read_secret};
use crate::failure::Usage;
use crate::output::note;

const HEADING: &str = "The old registry";

/// How to reach the old registry. It never gets the credentials of the broker.
#[derive(Debug, Args)]
pub(super) struct Source {
    /// The registry's URL, with http:// or https://.
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    from_url: String,
    /// Authenticate with the `USER:PASSWORD` or `KEY:SECRET` in this file.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    from_login_file: Option<PathBuf>,
    /// Authenticate with the bearer token in this file.
    #[arg(long, value_name = "FILE", conflicts_with = "from_login_file", help_heading = HEADING)]
    from_token_file: Option<PathBuf>,
    /// For https: trust the certificate authorities in this PEM file instead of the system's.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    from_ca_file: Option<PathBuf>,
    /// For https: authenticate with the client certificate and private key in this PEM file.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    from_client_cert: Option<PathBuf>,
}

pub(super) struct Contents {
    /// Each version comes after its references, and after the earlier versions of its subject.
    pub(super) versions: Vec<SubjectSchema>,
    /// The configs by subject. The config without a subject is the registry's.
    pub(super) configs: Vec<(Option<String>, RegistryConfig)>,
    /// The highest id that it has given, which may be that of a permanently deleted version.
    pub(super) highest_id: u32,
}

impl Source {
    /// Reads the whole registry.
    ///
    /// # Errors
    /// Also if it uses a feature that Levada does not have.
    pub(super) async fn read(&self) -> anyhow::Result<Contents> {
        let client = self.client()?;
        let contents = read_contents(&client).await.map_err(|error| match error.downcast_ref() {
            // The usual hints would name the flags for the broker.
            Some(cause) => anyhow!("cannot read the old registry: {error:#}\nhint: {}", hint(cause)),
            None => anyhow!("{error:#}; nothing was imported"),
        })?;
        if client.registry_mode(None).await.is_ok_and(|mode| mode.is_some_and(|mode| !mode.starts_with("READONLY"))) {
            note(
                "warning: the old registry accepts new schemas; set its mode to READONLY, and import again before clients move",
            );
        }
        Ok(contents)
    }

    fn client(&self) -> anyhow::Result<Client> {
        let token = self.from_token_file.as_deref().map(|path| read_secret("--from-token-file", path)).transpose()?;
        let authorities = self.from_ca_file.as_deref().map(read_pem).transpose()?;
        let identity = self.from_client_cert.as_deref().map(read_pem).transpose()?;
        let options = ClientOptions {
            token: token.as_deref(),
            authorities: authorities.as_deref(),
            identity: identity.as_deref(),
            address: None,
        };
        let client = match Client::with_options(&self.from_url, options) {
            Ok(client) if !client.url().contains('@') => client,
            // A password with `/`, `?` or `#` looks like a part of the address, so this message must not repeat the
            // address.
            Ok(_) | Err(ClientError::Url { .. }) => bail!(Usage(
                "invalid --from-url: expected http:// or https:// with a host; give credentials with --from-login-file"
                    .to_owned()
            )),
            Err(error) => return Err(error).context("for the old registry"),
        };
        let Some(path) = &self.from_login_file else { return Ok(client) };
        let login = read_secret("--from-login-file", path)?;
        let (user, password) = login.split_once(':').ok_or_else(|| {
            Usage(format!("cannot use {} for --from-login-file: expected USER:PASSWORD", path.display()))
        })?;
        Ok(client.with_basic_login(user, password))
    }
}

async fn read_contents(client: &Client) -> anyhow::Result<Contents> {
    let subjects = client.subjects().await?;
    let contexts = client.schema_contexts().await?;
    let in_names =
        subjects.iter().filter_map(|subject| subject.strip_prefix(':')?.split_once(':')).map(|(context, _)| context);
    if let Some(context) =
        contexts.iter().map(String::as_str).chain(in_names).find(|context| context.starts_with('.') && *context != ".")
    {
        bail!("the old registry has the context {context:?}, with ids of its own; Levada has no contexts");
    }
    let mut configs = Vec::new();
    for subject in [None].into_iter().chain(subjects.iter().cloned().map(Some)) {
        let name = format!(
            "the config of {}",
            subject.as_ref().map_or("the registry".to_owned(), |subject| format!("{subject:?}"))
        );
        if let Some(config) = client.registry_config(subject.as_deref()).await.context(name.clone())? {
            configs.push((subject, supported(config, &name)?));
        }
    }
    let mut histories = Vec::new();
    for subject in &subjects {
        // Old releases do not say in a version that it is deleted.
        let active = client.subject_versions(subject, false).await?;
        let all = client.subject_versions(subject, true).await?;
        ensure!(!all.is_empty(), "the old registry lists the subject {subject:?}, but returns no versions of it");
        let mut history = VecDeque::new();
        for version in all {
            let name = format!("version {version} of {subject:?}");
            let found = client.subject_version(subject, Some(version)).await.context(name.clone())?;
            history.push_back(SubjectSchema { deleted: Some(!active.contains(&version)), ..supported(found, &name)? });
        }
        histories.push(history);
    }
    let versions = references_first(histories);
    let mut highest_id = 0;
    if let Some(last) = versions.iter().map(|version| version.id).max() {
        highest_id = last.max(client.highest_schema_id(last).await.context("the highest id")?.unwrap_or(0));
    }
    Ok(Contents { versions, configs, highest_id })
}

fn supported<T: DeserializeOwned>(Tree(object): Tree, name: &str) -> anyhow::Result<T> {
    if let Some(field) = left_out_field(&object) {
        bail!(
            "{name} has the field {field}, which Levada does not support, and without which clients would behave differently"
        );
    }
    serde_json::from_value(object).with_context(|| format!("cannot understand {name}"))
}

/// Merges the versions of all subjects. Those with a reference that is missing come last, and the broker rejects them.
fn references_first(mut histories: Vec<VecDeque<SubjectSchema>>) -> Vec<SubjectSchema> {
    let mut ordered = Vec::new();
    let mut placed = BTreeSet::new();
    loop {
        let before = ordered.len();
        for history in &mut histories {
            while let Some(next) = history.pop_front_if(|next| {
                let mut references = next.content.references.iter();
                references.all(|SchemaLink { subject, version, .. }| placed.contains(&(subject.clone(), *version)))
            }) {
                placed.insert((next.subject.clone(), next.version.cast_signed()));
                ordered.push(next);
            }
        }
        if ordered.len() == before {
            ordered.extend(histories.into_iter().flatten());
            return ordered;
        }
    }
}

fn hint(error: &ClientError) -> String {
    match error {
        ClientError::Tls { reason, .. } => reason.remedy("--from-ca-file", "--from-url"),
        ClientError::Registry { status: 401 | 403, .. } | ClientError::Unexpected { status: 401 | 403, .. } => {
            "give credentials that may read all subjects, with --from-login-file or --from-token-file".to_owned()
        }
        _ => "check that --from-url is the address of a schema registry; nothing was imported".to_owned(),
    }
}
