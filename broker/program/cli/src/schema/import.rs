//! `levada schema import`: copies what another registry has and this one lacks.
//!
//! It reads everything before it changes anything. While it writes, the whole registry has the mode `IMPORT`, so that
//! no producer takes an id that is still to come.

mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow};
use clap::Args;
use levada_api::registry::{RegistryConfig, SchemaBody, SubjectSchema};
use levada_client::{Client, ClientError, SchemaQuery};
use levada_model::{CollectTree, RegistryMode};
use serde::Serialize;

use super::config::change_to;
use crate::output::{Printer, counted, note};
use crate::signals::Shutdown;
use source::{Contents, Source};

/// A subject that has a schema only for a moment: a registry never assigns an id below one that it has had.
const PLACEHOLDER: &str = "levada-import-placeholder";

#[derive(Debug, Args)]
#[command(after_help = "Example:
  levada schema import --from-url https://registry.example.com --from-login-file login.txt

Set the old registry to READONLY first, and change the URL of its clients afterwards. If the broker rejects a version, the command \
prints the reason, copies the others, and ends with exit code 1.")]
pub(crate) struct Import {
    #[command(flatten)]
    source: Source,
}

/// A change of this registry.
enum Step<'a> {
    /// Registers a version, and deletes it softly if it is deleted in the old registry.
    Copy(&'a SubjectSchema),
    /// Deletes a version that an earlier import has copied.
    Delete(&'a SubjectSchema),
    Configure(Option<&'a str>, &'a RegistryConfig),
    /// Ensures that no new schema gets an id up to this one. Old records may name it, although no copied version has
    /// it.
    SkipIds(u32),
}

/// The result of the command.
#[derive(Default, Serialize)]
struct Report {
    /// Subjects of the old registry.
    subjects: usize,
    /// Versions that were copied.
    imported: u64,
    /// Versions that the broker had before.
    present: u64,
    /// Versions that were deleted softly, as they are in the old registry.
    deleted: u64,
    /// Configs that were changed.
    configs: u64,
    /// What the broker has rejected, with the reasons.
    failures: Vec<String>,
    /// The highest id of the broker, as far as it is known.
    #[serde(skip)]
    highest_id: u32,
}

/// The mode of a subject, or without a subject of the registry.
type Mode<'a> = (Option<&'a str>, RegistryMode);

pub(super) async fn run(command: Import, client: &Client, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    let old = command.source.read().await?;
    let subjects = old.versions.iter().map(|version| &version.subject).collect_tree::<BTreeSet<_>>().len();
    let mut report = Report { subjects, ..Report::default() };
    let steps = plan(&old, client, &mut report).await?;
    let mut shutdown = Shutdown::listen()?;
    let mut modes = Vec::new();
    let result = tokio::select! {
        result = apply(&steps, client, &mut modes, &mut report) => result,
        () = shutdown.requested() => Err(anyhow!("the import was interrupted; repeat it to copy the rest")),
    };
    let mut is_restored = true;
    for (subject, mode) in modes.into_iter().rev() {
        if let Err(error) = restore_mode(client, (subject, mode)).await {
            let command = format!(
                "levada schema config {}--mode {mode}",
                subject.map(|subject| format!("{subject} ")).unwrap_or_default()
            );
            note(format!("error: the mode may still be IMPORT: {error}; run `{command}`"));
            is_restored = false;
        }
    }
    let Report { subjects, imported, present, deleted, configs, failures, .. } = &report;
    let text = format!(
        "{}: {} imported, {present} already present, {deleted} deleted softly; {} changed; {} rejected",
        counted(*subjects as u64, "subject"),
        counted(*imported, "version"),
        counted(*configs, "config"),
        failures.len(),
    );
    printer.result(&report, text)?;
    result?;
    if is_restored && read_mode(client, None).await? == Some(RegistryMode::Import) {
        note(
            "warning: the registry had the mode IMPORT before, and keeps it; `levada schema config --mode READWRITE` ends it",
        );
    }
    Ok(if is_restored && failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn plan<'a>(old: &'a Contents, client: &Client, report: &mut Report) -> anyhow::Result<Vec<Step<'a>>> {
    let own = client.schemas(SchemaQuery { with_deleted: true, ..SchemaQuery::default() }).await?;
    if let Some(any) = own.first() {
        report.highest_id = client.highest_schema_id(any.id).await?.unwrap_or(0);
    }
    // An import that was killed may have left it.
    if own.iter().any(|version| version.subject == PLACEHOLDER) {
        report.highest_id = 0;
    }
    let own: BTreeMap<_, _> = own.iter().map(|version| ((&version.subject, version.version), version)).collect_tree();
    let mut steps = Vec::new();
    let mut deletions = Vec::new();
    for version in &old.versions {
        // The broker decides about a version that differs: it may be another spelling, or a conflict.
        let same = own.get(&(&version.subject, version.version)).filter(|own| {
            let a = &own.content;
            let b = &version.content;
            own.id == version.id && a.schema == b.schema && a.references == b.references
        });
        let Some(own) = same else {
            steps.push(Step::Copy(version));
            continue;
        };
        report.present += 1;
        if version.deleted == Some(true) && own.deleted != Some(true) {
            deletions.push(Step::Delete(version));
        }
    }
    // A version is deleted before those that it references.
    steps.extend(deletions.into_iter().rev());
    for (subject, config) in &old.configs {
        let own: RegistryConfig = client.registry_config(subject.as_deref()).await?.unwrap_or_default();
        let wanted = RegistryConfig {
            compatibility_level: config.compatibility_level.or(own.compatibility_level),
            compatibility_policy: config.compatibility_policy.or(own.compatibility_policy),
            normalize: config.normalize.or(own.normalize),
            validate_new_schemas: config.validate_new_schemas.or(own.validate_new_schemas),
        };
        if wanted != own {
            steps.push(Step::Configure(subject.as_deref(), config));
        }
    }
    if report.highest_id < old.highest_id {
        steps.push(Step::SkipIds(old.highest_id));
    }
    Ok(steps)
}

/// Adds each mode to `modes` before it changes that mode.
async fn apply<'a>(
    steps: &[Step<'a>],
    client: &Client,
    modes: &mut Vec<Mode<'a>>,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut seen = BTreeSet::new();
    for step in steps {
        for subject in [None, step.subject()] {
            if seen.insert(subject)
                && let Some(mode) = read_mode(client, subject).await?.filter(|mode| *mode != RegistryMode::Import)
            {
                modes.push((subject, mode));
                client.set_registry_mode(subject, Some(RegistryMode::Import), true).await?;
            }
        }
        match step.apply(client, report).await {
            Ok(()) => {}
            Err(error @ ClientError::Registry { status: 400 | 404 | 409 | 413 | 422, .. }) => {
                let failure = format!("{}: {error}", step.name());
                note(&failure);
                report.failures.push(failure);
            }
            Err(error) => return Err(error).context(step.name()),
        }
    }
    Ok(())
}

async fn read_mode(client: &Client, subject: Option<&str>) -> Result<Option<RegistryMode>, ClientError> {
    Ok(client.registry_mode(subject).await?.as_deref().and_then(RegistryMode::named))
}

/// A mode whose change was denied needs no change back, which would be denied too.
async fn restore_mode(client: &Client, (subject, mode): Mode<'_>) -> Result<(), ClientError> {
    match client.set_registry_mode(subject, Some(mode), false).await {
        Err(_) if read_mode(client, subject).await? == Some(mode) => Ok(()),
        result => result,
    }
}

impl<'a> Step<'a> {
    fn subject(&self) -> Option<&'a str> {
        match *self {
            Self::Copy(version) | Self::Delete(version) => Some(&version.subject),
            Self::Configure(subject, _) => subject,
            Self::SkipIds(_) => None,
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Copy(version) | Self::Delete(version) => {
                format!("version {} of {} (id {})", version.version, version.subject, version.id)
            }
            Self::Configure(subject, _) => format!("the config of {}", subject.unwrap_or("the registry")),
            Self::SkipIds(highest) => format!("the reservation of the ids up to {highest}"),
        }
    }

    async fn apply(&self, client: &Client, report: &mut Report) -> Result<(), ClientError> {
        let version = match *self {
            Self::Configure(subject, config) => {
                client.set_registry_config(subject, Some(&change_to(config))).await?;
                report.configs += 1;
                return Ok(());
            }
            Self::SkipIds(highest) if report.highest_id >= highest => return Ok(()),
            Self::SkipIds(highest) => {
                let id = Some(highest.cast_signed().saturating_add(1));
                client
                    .register_schema(
                        PLACEHOLDER,
                        &SchemaBody { schema: r#""null""#.to_owned(), id, ..SchemaBody::default() },
                    )
                    .await?;
                client.delete_versions(PLACEHOLDER, None, false).await?;
                return client.delete_versions(PLACEHOLDER, None, true).await.map(drop);
            }
            Self::Copy(version) => {
                let body = SchemaBody {
                    schema: version.content.schema.clone(),
                    schema_type: version.content.schema_type.map(|kind| kind.to_string()),
                    references: version.content.references.clone(),
                    id: Some(version.id.cast_signed()),
                    version: Some(version.version.cast_signed()),
                    guid: version.content.guid.clone(),
                };
                for warning in client.register_schema(&version.subject, &body).await?.warnings {
                    note(format!("warning: {}: {warning}", self.name()));
                }
                report.highest_id = report.highest_id.max(version.id);
                report.imported += 1;
                version
            }
            Self::Delete(version) => version,
        };
        if version.deleted == Some(true)
            && client.subject_versions(&version.subject, false).await?.contains(&version.version)
        {
            client.delete_versions(&version.subject, Some(version.version), false).await?;
            report.deleted += 1;
        }
        Ok(())
    }
}
