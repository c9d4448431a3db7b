//! `project.toml`. Its entries become JSON, so the types of the HTTP interface check them, and the JSON pointer of an
//! error leads back to its line. No error quotes a line, which could have a secret.

use std::collections::BTreeMap;
use std::env;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use levada_api::strict::{from_json, pointer_token};
use levada_api::{FieldError, Problem};
use levada_client::ClientError;
use levada_model::json::read_tree;
use levada_model::{ConfigKey, ProjectName};
use serde::de::DeserializeOwned;
use serde_json::{Map, Number, Value};
use toml::de::{DeTable, DeValue};

use super::folder::TextFile;
use crate::input::read_text;
use crate::mistakes::toml_mistake;
use crate::settings::to_stored_form;

pub(super) const MANIFEST: &str = "project.toml";
/// The only member before the sections.
const NAME: &str = "name";
/// The sections that have a table for each name.
const NAMED: [&str; 8] = ["topics", "schemas", "modules", "processors", "queues", "webhooks", "inlets", "mirrors"];
/// The sections that are lists.
const LISTED: [&str; 2] = ["grants", "presets"];
const REFERENCE_RULE: &str =
    r#"a secret does not belong into this file: write { env = "VARIABLE" } or { file = "PATH" }"#;

/// The file; empty if the folder has none.
#[derive(Default)]
pub(super) struct Manifest {
    file: TextFile,
    root: Value,
    /// The byte at which each member begins, by its JSON pointer.
    offsets: BTreeMap<String, usize>,
}

/// One table of a section.
#[derive(Clone)]
pub(super) struct Entry<'a> {
    manifest: &'a Manifest,
    pointer: String,
    /// The entry's name, which is empty in a list.
    pub(super) name: &'a str,
    pub(super) members: Value,
}

impl Manifest {
    pub(super) fn read(folder: &Path) -> anyhow::Result<Option<Self>> {
        let path = folder.join(MANIFEST);
        if !path.try_exists()? {
            return Ok(None);
        }
        let file = TextFile::read(path)?;
        let text = file.text.clone();
        let table = DeTable::parse(&text).map_err(|error| {
            let (byte, cause) = toml_mistake(&text, error);
            file.error(file.position(byte), cause)
        })?;
        let mut manifest = Self { file, ..Self::default() };
        manifest.root = manifest.convert(&DeValue::Table(table.into_inner()), "")?;
        manifest.check_sections()?;
        Ok(Some(manifest))
    }

    pub(super) fn entries(&self, section: &str) -> Vec<Entry<'_>> {
        let tables: Vec<_> = match &self.root[section] {
            Value::Object(tables) => {
                tables.iter().map(|(name, members)| (pointer_token(name), name.as_str(), members)).collect()
            }
            Value::Array(tables) => {
                tables.iter().enumerate().map(|(index, members)| (index.to_string(), "", members)).collect()
            }
            _ => Vec::new(),
        };
        let entries = tables.into_iter().map(|(token, name, members)| Entry {
            manifest: self,
            pointer: format!("/{section}/{token}"),
            name,
            members: members.clone(),
        });
        entries.collect()
    }

    /// The name of the project, if it has one.
    pub(super) fn name(&self) -> Option<&str> {
        self.root[NAME].as_str()
    }

    pub(super) fn has(&self, section: &str, name: &str) -> bool {
        self.root[section].get(name).is_some()
    }

    /// Whether a value names this topic, subject or module. A grant does not need what it names.
    pub(super) fn mentions(&self, name: &str) -> bool {
        NAMED.iter().any(|section| mentions(&self.root[section], name))
    }

    /// An error at a member, or at the nearest one above it that the file has.
    pub(super) fn error(&self, pointer: &str, detail: impl Display) -> anyhow::Error {
        let mut known = pointer;
        while !self.offsets.contains_key(known) && !known.is_empty() {
            known = known.rsplit_once('/').unwrap_or_default().0;
        }
        let at = self.file.position(self.offsets.get(known).copied().unwrap_or_default());
        self.file.error(at, format_args!("{}: {detail}", pointer.trim_start_matches('/').replace('/', ".")))
    }

    fn convert(&mut self, value: &DeValue<'_>, pointer: &str) -> anyhow::Result<Value> {
        let number = match value {
            DeValue::String(text) => return Ok(text.to_string().into()),
            DeValue::Boolean(value) => return Ok((*value).into()),
            DeValue::Datetime(time) => return Ok(time.to_string().into()),
            DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix()).ok().map(Number::from),
            DeValue::Float(number) => number.as_str().parse().ok().and_then(Number::from_f64),
            DeValue::Array(items) => {
                let mut values = Vec::new();
                for (index, item) in items.iter().enumerate() {
                    let pointer = format!("{pointer}/{index}");
                    self.offsets.insert(pointer.clone(), item.span().start);
                    values.push(self.convert(item.get_ref(), &pointer)?);
                }
                return Ok(values.into());
            }
            DeValue::Table(table) => {
                let mut members = Map::new();
                self.add_members(table, pointer, "", &mut members)?;
                return Ok(members.into());
            }
        };
        number.map(Value::Number).ok_or_else(|| self.error(pointer, "expected a finite number that fits into 64 bits"))
    }

    /// Adds a table's fields. TOML reads `retention.ms = 1` as a nested table, but among settings it is one name.
    fn add_members(
        &mut self,
        table: &DeTable<'_>,
        pointer: &str,
        prefix: &str,
        members: &mut Map<String, Value>,
    ) -> anyhow::Result<()> {
        let tokens: Vec<_> = pointer.split('/').collect();
        let has_settings = matches!(tokens[..], ["", "topics" | "queues", _, "config"]);
        for (key, value) in table {
            let name = format!("{prefix}{}", key.get_ref());
            let inner = format!("{pointer}/{}", pointer_token(&name));
            self.offsets.insert(inner.clone(), key.span().start);
            match value.get_ref() {
                DeValue::Table(table) if has_settings && !ConfigKey::is_known(&name) => {
                    self.add_members(table, pointer, &format!("{name}."), members)?;
                }
                _ if members.contains_key(&name) => return Err(self.error(&inner, "it is set twice: remove one")),
                value => {
                    let value = self.convert(value, &inner)?;
                    let value = if has_settings { to_stored_form(&name, value) } else { value };
                    members.insert(name, value);
                }
            }
        }
        Ok(())
    }

    fn check_sections(&self) -> anyhow::Result<()> {
        for (section, value) in self.root.as_object().into_iter().flatten() {
            let pointer = format!("/{}", pointer_token(section));
            if section == NAME {
                let name =
                    value.as_str().ok_or_else(|| self.error(&pointer, r#"expected a string, as in name = "shop""#))?;
                ProjectName::new(name).map_err(|error| self.error(&pointer, error))?;
                continue;
            }
            let (fits, form) = if NAMED.contains(&section.as_str()) {
                (value.is_object(), format!("[{section}.NAME]"))
            } else if LISTED.contains(&section.as_str()) {
                (value.is_array(), format!("[[{section}]]"))
            } else {
                let all = [&NAMED[..], &LISTED].concat().join(", ");
                return Err(self.error(&pointer, format_args!("unknown section: expected one of {all}")));
            };
            if !fits || self.entries(section).iter().any(|entry| !entry.members.is_object()) {
                return Err(self.error(&pointer, format_args!("expected the heading {form} above each entry")));
            }
        }
        Ok(())
    }
}

impl Entry<'_> {
    pub(super) fn parse<T: DeserializeOwned>(&self) -> anyhow::Result<T> {
        self.parse_with(from_json)
    }

    pub(super) fn parse_with<T>(&self, read: fn(&[u8]) -> Result<T, Problem>) -> anyhow::Result<T> {
        read(self.members.to_string().as_bytes()).map_err(|problem| {
            let Some(FieldError { pointer, detail }) = problem.errors.first() else {
                return self.error("", &problem.detail);
            };
            let is_table = self.members.pointer(pointer).is_some_and(Value::is_object);
            let hint = match pointer.as_str() {
                _ if !detail.starts_with("unknown") => "",
                _ if is_table => "; a name with a dot needs quotes",
                "/name" => "; the name of the project belongs before the first heading",
                _ => "",
            };
            self.error(pointer, format_args!("{detail}{hint}"))
        })
    }

    /// `pointer` begins at the entry.
    pub(super) fn error(&self, pointer: &str, detail: impl Display) -> anyhow::Error {
        self.manifest.error(&format!("{}{pointer}", self.pointer), detail)
    }

    /// Gives an error the place of a member.
    pub(super) fn at<T>(&self, pointer: &str, result: Result<T, impl Display>) -> anyhow::Result<T> {
        result.map_err(|error| self.error(pointer, format_args!("{error:#}")))
    }

    /// The error of a request whose body is this entry.
    pub(super) fn rejection(&self, error: ClientError) -> anyhow::Error {
        match error.problem().and_then(|problem| problem.errors.first()) {
            Some(field) => self.error(&field.pointer, &field.detail),
            None => anyhow::Error::new(error).context(self.error("", "the request failed")),
        }
    }

    /// Sends a request whose body is this entry.
    pub(super) async fn send<T>(&self, request: impl Future<Output = Result<T, ClientError>>) -> anyhow::Result<T> {
        request.await.map_err(|error| self.rejection(error))
    }

    /// A path that begins at the folder.
    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.manifest.file.path.with_file_name("").join(file.replace('\\', "/"))
    }

    /// Replaces the reference in a member with its secret. Unless the secret `is_needed`, one that cannot be read
    /// becomes null.
    pub(super) fn resolve_secret(&mut self, pointer: &str, is_needed: bool) -> anyhow::Result<()> {
        let Some(reference) = self.members.pointer(pointer) else { return Ok(()) };
        let members: Vec<_> = reference.as_object().into_iter().flatten().collect();
        let secret = match members[..] {
            [(kind, Value::String(name))] if kind == "env" => {
                env::var(name).map_err(|_| format!("the variable {name} is not set"))
            }
            [(kind, Value::String(file))] if kind == "file" => {
                read_text(&self.path(file)).map_err(|error| format!("{error:#}"))
            }
            _ => return Err(self.error(pointer, REFERENCE_RULE)),
        };
        let secret = match secret.as_deref().map(str::trim) {
            Ok("") | Err(_) if !is_needed => Value::Null,
            Ok("") => return Err(self.error(pointer, "the secret is empty")),
            secret => self.at(pointer, secret)?.into(),
        };
        *self.members.pointer_mut(pointer).expect("it has the reference") = secret;
        Ok(())
    }

    /// Replaces a member that is a JSON text with its value. TOML itself has no null.
    pub(super) fn resolve_json(&mut self, member: &str) -> anyhow::Result<()> {
        if let Some(text) = self.members[member].as_str() {
            self.members[member] = self.at(&format!("/{member}"), read_tree(text))?;
        }
        Ok(())
    }
}

fn mentions(value: &Value, name: &str) -> bool {
    match value {
        Value::String(text) => text.trim_start_matches("module:").split('@').next() == Some(name),
        Value::Array(values) => values.iter().any(|value| mentions(value, name)),
        Value::Object(members) => members.values().any(|value| mentions(value, name)),
        _ => false,
    }
}
