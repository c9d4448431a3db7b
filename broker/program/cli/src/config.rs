//! The settings of `levada serve`: from a flag, an environment variable, the file, or the default, in this order. A
//! setting has the same name everywhere: `--max-body-bytes`, `LEVADA_MAX_BODY_BYTES`, `max-body-bytes`. Not here: the
//! table (`flags.rs`), units (`numbers.rs`), what a setting does (the server's options), and the start (`serve.rs`).

mod flags;
mod numbers;

use std::fs::File;
use std::path::Path;

use anyhow::Context as _;
use clap::{Args as _, ValueEnum};
use levada_model::closest;
use levada_node::NodeOptions;
use serde::{Deserialize, Serialize};
use toml::de::DeTable;

use crate::failure::Usage;
use crate::mistakes::toml_mistake;

pub(crate) use flags::{ServeConfig, ServeFlags};

/// A certificate without files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Tls {
    /// For testing: the broker signs its own certificate. Clients must trust tls/ca.pem in the data directory.
    SelfSigned,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Whether clients must authenticate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Auth {
    /// As soon as the broker has a non-loopback address, a public name, a principal, SSO or JWTs, and from then on.
    /// Also for every request that a proxy forwards.
    #[default]
    Auto,
    /// Always, even on loopback.
    On,
    /// Never. Anyone who can connect may read, write and delete all data. Not allowed while a principal is stored.
    Off,
}

impl ServeConfig {
    /// Combines flags, environment variables, the file and the defaults.
    ///
    /// # Errors
    /// [`Usage`] if the file cannot be read, or has an unknown setting or a value of the wrong type.
    pub(crate) fn resolve(flags: &ServeFlags, file: Option<&Path>) -> anyhow::Result<Self> {
        let mut given = flags.clone();
        if let Some(path) = file {
            given = given.or(read(path).map_err(|error| Usage(format!("{}: {error:#}", path.display())))?);
        }
        let defaults = given.memory_bytes.map_or_else(NodeOptions::default, |bytes| NodeOptions::with_memory(bytes.0));
        defaults.check_memory().map_err(|error| Usage(error.to_string()))?;
        let mut config = given.with_defaults(defaults);
        config.check_fits_toml()?;
        if config.data_dir.starts_with("~") && !config.data_dir.exists() {
            let dir = config.data_dir.display();
            return Err(Usage(format!(
                "invalid value {dir} for --data-dir: only a shell expands ~; write the full path"
            ))
            .into());
        }
        config.auto_create_topics = Some(config.options().creates_topics());
        Ok(config)
    }

    /// Rejects what `--print-config` could not write: a path that is not UTF-8, or an integer from 2^63 on.
    fn check_fits_toml(&self) -> Result<(), Usage> {
        let settings = serde_json::to_value(self).map_err(|error| Usage(error.to_string()))?;
        match settings.as_object().into_iter().flatten().find(|(_, value)| value.is_u64() && !value.is_i64()) {
            Some((name, value)) => Err(Usage(format!("invalid value {value} for --{name}: the number is too large"))),
            None => Ok(()),
        }
    }
}

/// Reads the settings of a file. An error has the line and the column.
fn read(path: &Path) -> anyhow::Result<ServeFlags> {
    let file = File::open(path).context("cannot read the configuration")?;
    let text = levada_input_formats::read_document(file).context("cannot read the configuration")?;
    toml::from_str(&text).map_err(|error| {
        let (byte, cause) = find_unknown_key(&text).unwrap_or_else(|| toml_mistake(&text, error));
        let line = text[..byte].split('\n').count();
        let column = text[..byte].chars().rev().take_while(|character| *character != '\n').count() + 1;
        anyhow::anyhow!("line {line}, column {column}: {cause}")
    })
}

/// The byte at which a file has its first unknown key, and the message for that key. Serde's message would list all
/// keys.
fn find_unknown_key(text: &str) -> Option<(usize, String)> {
    let command = ServeFlags::augment_args(clap::Command::new("serve"));
    let known: Vec<&str> = command.get_arguments().filter_map(clap::Arg::get_long).collect();
    let table = DeTable::parse(text).ok()?.into_inner();
    let (byte, key) = table
        .keys()
        .map(|key| (key.span().start, key.get_ref().to_string()))
        .filter(|(_, key)| !known.contains(&key.as_str()))
        .min()?;
    let remedy = match closest(&key, &known) {
        Some(meant) => format!("did you mean `{meant}`?"),
        None => "`levada serve --help` lists the options".to_owned(),
    };
    Some((byte, format!("unknown field `{key}`; {remedy}")))
}
