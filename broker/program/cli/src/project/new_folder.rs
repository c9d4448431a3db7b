//! The files of an export, while they are collected. So a failed request leaves no half of a project.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use levada_model::{DefinitionKind, ProjectMember};
use serde_json::{Value, json};

use super::manifest::MANIFEST;

/// The longest name that, with a number and an extension, stays within the limit of file systems.
const NAME_CHARS_MAX: usize = 200;

#[derive(Default)]
pub(super) struct NewFolder {
    /// Only definitions whose names begin with this prefix are exported.
    prefix: String,
    /// The members to export, if the export is limited to them.
    members: Option<BTreeSet<ProjectMember>>,
    manifest: String,
    files: BTreeMap<String, Vec<u8>>,
}

impl NewFolder {
    pub(super) fn new(prefix: String) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// The folder of a project, with its name.
    pub(super) fn of_project(name: &str, members: BTreeSet<ProjectMember>) -> Self {
        Self { members: Some(members), manifest: format!("name = {}\n", json!(name)), ..Self::default() }
    }

    pub(super) fn takes(&self, kind: DefinitionKind, name: &str) -> bool {
        self.takes_member(&ProjectMember::new(kind, name), name)
    }

    /// `name` is what must have the prefix.
    pub(super) fn takes_member(&self, member: &ProjectMember, name: &str) -> bool {
        name.starts_with(&self.prefix) && self.members.as_ref().is_none_or(|members| members.contains(member))
    }

    /// Adds a table to `project.toml`. A section without names is a list.
    pub(super) fn add_entry(&mut self, section: &str, name: Option<&str>, members: &Value) {
        let heading = name.map_or_else(|| format!("[[{section}]]"), |name| format!("[{section}.{}]", toml_key(name)));
        let members =
            members.as_object().into_iter().flatten().filter(|(_, member)| !member.is_null() && **member != json!({}));
        let lines: String =
            members.map(|(key, value)| format!("{} = {}\n", toml_key(key), toml_value(value))).collect();
        self.manifest += &format!("\n{heading}\n{lines}");
    }

    /// Adds a line of comment to the last table.
    pub(super) fn add_comment(&mut self, text: &str) {
        self.manifest += &format!("# {}\n", text.replace(char::is_control, " "));
    }

    /// Returns the path in the project. A subject can have any characters, and some file systems ignore case.
    pub(super) fn add_file(&mut self, folder: &str, name: &str, extension: &str, content: Vec<u8>) -> String {
        let safe = name
            .chars()
            .take(NAME_CHARS_MAX)
            .map(|character| if is_bare(character) { character.to_ascii_lowercase() } else { '_' });
        let stem = format!("{folder}/{}", safe.collect::<String>());
        let mut path = format!("{stem}.{extension}");
        for number in 2.. {
            if !self.files.contains_key(&path) {
                break;
            }
            path = format!("{stem}.{number}.{extension}");
        }
        self.files.insert(path.clone(), content);
        path
    }

    /// Returns the paths in the project.
    #[expect(clippy::disallowed_methods, reason = "not files of the broker")]
    pub(super) fn write(mut self, folder: &Path) -> anyhow::Result<Vec<String>> {
        self.files.insert(MANIFEST.to_owned(), self.manifest.trim_start().into());
        for (name, content) in &self.files {
            let path = folder.join(name);
            let written = fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(&path, content));
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(self.files.into_keys().collect())
    }
}

/// The reference that an export has in place of a secret.
pub(super) fn variable(name: &str) -> Value {
    json!({ "env": name.to_uppercase().replace(|character: char| !character.is_ascii_alphanumeric(), "_") })
}

fn is_bare(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-_".contains(character)
}

fn toml_key(name: &str) -> String {
    if name.chars().all(is_bare) { name.to_owned() } else { json!(name).to_string() }
}

/// What TOML cannot hold becomes a JSON text.
fn toml_value(value: &Value) -> toml::Value {
    toml::Value::try_from(value).unwrap_or_else(|_| value.to_string().into())
}
