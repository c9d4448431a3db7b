//! `levada schema config`: the compatibility, its policy and the mode of a subject or of the registry.

use clap::Args;
use levada_api::registry::{AlterRegistryConfig, RegistryConfig};
use levada_client::Client;
use levada_model::{Compatibility, CompatibilityPolicy, RegistryMode};
use serde::Serialize;

use super::named;
use crate::output::{Printer, table};

#[derive(Debug, Args)]
pub(crate) struct Config {
    /// The subject. Without a subject, the command applies to the registry's defaults, which every subject can
    /// override.
    subject: Option<String>,
    /// The compatibility level, which says which earlier versions a new schema is checked against.
    #[arg(long, value_name = "LEVEL", ignore_case = true, value_parser = named(Compatibility::NAMES, Compatibility::named))]
    compatibility: Option<Compatibility>,
    /// For JSON Schema: `LENIENT` allows adding and removing an optional property of an open object.
    #[arg(long, ignore_case = true, value_parser = named(CompatibilityPolicy::NAMES, CompatibilityPolicy::named))]
    policy: Option<CompatibilityPolicy>,
    /// The mode, which says which changes the registry accepts.
    #[arg(long, ignore_case = true, value_parser = named(RegistryMode::NAMES, RegistryMode::named))]
    mode: Option<RegistryMode>,
    /// Set the mode `IMPORT` even if schemas already exist.
    #[arg(long, requires = "mode")]
    force: bool,
    /// Remove the subject's overrides.
    #[arg(long, requires = "subject", conflicts_with_all = ["compatibility", "policy", "mode"])]
    reset: bool,
}

/// The values that apply.
#[derive(Serialize)]
struct EffectiveConfig {
    compatibility: Compatibility,
    policy: CompatibilityPolicy,
    mode: String,
}

pub(super) async fn run(command: Config, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let subject = command.subject.as_deref();
    // `READONLY` rejects a change of the config, so that mode is set last, and any other one first.
    let is_locking = command.mode == Some(RegistryMode::ReadOnly);
    if command.mode.is_some() && !is_locking {
        client.set_registry_mode(subject, command.mode, command.force).await?;
    }
    if command.compatibility.is_some() || command.policy.is_some() {
        let config = RegistryConfig {
            compatibility_level: command.compatibility,
            compatibility_policy: command.policy,
            ..RegistryConfig::default()
        };
        client.set_registry_config(subject, Some(&change_to(&config))).await?;
    }
    if is_locking {
        client.set_registry_mode(subject, command.mode, command.force).await?;
    }
    if command.reset && client.registry_mode(subject).await?.is_some() {
        client.set_registry_mode(subject, None, false).await?;
    }
    if command.reset && client.registry_config::<RegistryConfig>(subject).await?.is_some() {
        client.set_registry_config(subject, None).await?;
    }
    let effective = read_effective(client, subject).await?;
    let rows = [
        ["compatibility", effective.compatibility.name()],
        ["policy", effective.policy.name()],
        ["mode", &effective.mode],
    ];
    Ok(printer.result(&effective, table(["SETTING", "VALUE"], rows.map(|row| row.map(str::to_owned))))?)
}

/// The change that sets the values which a config has.
pub(super) fn change_to(config: &RegistryConfig) -> AlterRegistryConfig {
    AlterRegistryConfig {
        compatibility: config.compatibility_level.map(|level| level.to_string()),
        compatibility_policy: config.compatibility_policy.map(|policy| policy.to_string()),
        normalize: config.normalize,
        validate_new_schemas: config.validate_new_schemas,
        ..AlterRegistryConfig::default()
    }
}

async fn read_effective(client: &Client, subject: Option<&str>) -> anyhow::Result<EffectiveConfig> {
    let global: RegistryConfig = client.registry_config(None).await?.unwrap_or_default();
    let global_mode = client.registry_mode(None).await?;
    let (config, mode) = match subject {
        Some(_) => (client.registry_config(subject).await?.unwrap_or_default(), client.registry_mode(subject).await?),
        None => (RegistryConfig::default(), None),
    };
    Ok(EffectiveConfig {
        compatibility: config.compatibility_level.or(global.compatibility_level).unwrap_or_default(),
        policy: config.compatibility_policy.or(global.compatibility_policy).unwrap_or_default(),
        mode: mode.or(global_mode).unwrap_or_default(),
    })
}
