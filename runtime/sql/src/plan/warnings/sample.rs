//! What the last records of a topic say about a statement: fields that they lack, and keys that are not as declared. No
//! type and no result depends on it, except for the two names of `clock`. Not here: how the records are read
//! (`levada_queries`).

use std::borrow::Cow;
use std::cell::OnceCell;

use levada_api::ProcessorRow;
use levada_model::json::{self, Choice};

use super::expectations::{self, FieldPath};
use crate::faults::excerpt;
use crate::formats::{KeyLayout, Layout, format_name, write_text_key};
use crate::limits::{SQL_COLUMNS_MAX, SQL_SAMPLE_RECORDS};
use crate::plan::catalog::Declaration;
use crate::plan::types::QuerySource;
use crate::rows::pseudo_column;
use crate::syntax::{ColumnRole, Name, closest};
use crate::time_units::Doubts;
use crate::value::Value;

/// The name for a value that is no object.
const WHOLE_VALUE: &str = "ROWVALUE";
/// The maximum size of the records that a sample keeps.
const KEPT_BYTES_MAX: usize = 4 << 20;
/// The maximum number of fields and elements that are read at one path in the values.
const VALUES_MAX: usize = 100_000;

/// Some records of a topic.
#[derive(Default)]
pub struct Sample {
    /// The fields of the values, in the order of their first appearance, with `ROWVALUE` for values that are no
    /// objects.
    pub names: Vec<String>,
    records: Vec<SampleRecord>,
    kept_bytes: usize,
}

struct SampleRecord {
    key: Option<Vec<u8>>,
    /// The record's value, if it is JSON.
    json: Option<String>,
}

impl Sample {
    pub fn add(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let text = value.and_then(|value| json::check(value).ok());
        match text.filter(|text| text.starts_with('{')) {
            Some(object) => json::members(object).take(SQL_COLUMNS_MAX).for_each(|(name, _)| self.add_name(&name)),
            None if value.is_some() => self.add_name(WHOLE_VALUE),
            None => (),
        }
        if self.kept_bytes < KEPT_BYTES_MAX {
            self.kept_bytes += key.map_or(0, <[u8]>::len) + text.map_or(0, str::len);
            self.records.push(SampleRecord { key: key.map(<[u8]>::to_vec), json: text.map(str::to_owned) });
        }
    }

    /// Whether any of these records has a key.
    pub fn has_keys(&self) -> bool {
        self.records.iter().any(|record| record.key.is_some())
    }

    /// The warnings for a query that reads these records.
    pub fn check_query(&self, source: &QuerySource) -> Vec<String> {
        let mut warnings = self.unknown_fields(&source.name, &source.fields, &source.paths, true);
        warnings.extend(source.compared_key.as_ref().and_then(|row| self.wrong_keys(&source.name, row)));
        warnings
    }

    /// The warnings for a declaration over these records. One that replaces another usually adds a column.
    pub fn check_declaration(&self, Declaration { topic, row, .. }: &Declaration, is_replacement: bool) -> Vec<String> {
        let Ok(Layout { columns, .. }) = Layout::new(row) else { return Vec::new() };
        let mut fields = Vec::new();
        let mut paths = Vec::new();
        for column in columns.iter().filter(|column| column.role == ColumnRole::Value && !row.format.reads_stored()[1])
        {
            let name = if row.format.unwrapped { Name::exact(WHOLE_VALUE) } else { column.name.clone() };
            paths.extend(expectations::paths_in(std::slice::from_ref(&name), &column.sql_type));
            if !row.format.unwrapped {
                fields.push(name);
            }
        }
        if is_replacement {
            // A new column is a misspelling only if it resembles a field that no column reads.
            let names = self.names.iter().map(String::as_str);
            let unread: Vec<_> = names.filter(|name| columns.iter().all(|column| !column.name.means(name))).collect();
            fields.retain(|field| closest(&field.text, &unread).is_some());
        }
        if columns.is_empty() {
            let time = row.timestamp.as_deref().map(|name| Name { is_quoted: false, ..Name::exact(name) });
            fields.extend(time.filter(|name| pseudo_column(name, row.windowed).is_none()));
        }
        let mut warnings = self.unknown_fields(topic, &fields, &paths, false);
        if columns.iter().any(|column| column.role.is_key()) {
            warnings.extend(self.wrong_keys(topic, row));
        }
        warnings
    }

    fn add_name(&mut self, name: &str) {
        if self.names.len() < SQL_COLUMNS_MAX && !self.names.iter().any(|known| known == name) {
            self.names.push(name.to_owned());
        }
    }

    /// A warning for each field that no record has. An empty topic says nothing about its fields.
    fn unknown_fields(&self, source: &str, fields: &[Name], paths: &[FieldPath], are_operands: bool) -> Vec<String> {
        let names: Vec<_> = self.names.iter().map(String::as_str).collect();
        let values: Vec<_> = self.records.iter().filter_map(|record| record.json.as_deref()).collect();
        let mut unknown = Vec::new();
        let nested = OnceCell::new();
        for field in fields.iter().filter(|field| !names.is_empty() && field.find(names.iter().copied()) == Ok(None)) {
            let error = if are_operands {
                field.unknown_operand("field", &names)
            } else {
                field.unknown("field", names.clone())
            };
            let nested = nested.get_or_init(|| second_level(values.first().copied().unwrap_or_default()));
            let inside = nested.iter().find(|(_, name)| json::differs_only_by_case(name, &field.text));
            let hint = inside.map(|(parent, name)| format!(" (there is {}->{})", excerpt(parent), Name::exact(name)));
            unknown.push((String::new(), error.detail + &hint.unwrap_or_default()));
        }
        let (of_value, of_fields): (Vec<_>, Vec<_>) =
            paths.iter().map(Vec::as_slice).partition(|path| path[0].is(WHOLE_VALUE));
        find_unknown(&values, &of_value, 1, &mut unknown);
        find_unknown(&values, &of_fields, 0, &mut unknown);
        let mut warnings = Vec::new();
        for (parent, detail) in unknown {
            let warning = format!("{parent}the last {SQL_SAMPLE_RECORDS} records of {source} have {detail}");
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        warnings
    }

    /// Why the key columns probably do not have the values that the user means.
    fn wrong_keys(&self, source: &str, row: &ProcessorRow) -> Option<String> {
        let layout = Layout::new(row).ok()?.key;
        let column = Name::exact(&layout.columns[0].0);
        let keys: Vec<_> = self.records.iter().filter_map(|record| record.key.as_deref()).collect();
        let Some(first) = keys.first() else {
            return (layout.is_declared && !self.names.is_empty()).then(|| {
                format!(
                    "the last {SQL_SAMPLE_RECORDS} records of {source} have no key for {column}: a field of the value needs \
                     a stream's column without KEY"
                )
            });
        };
        let example = excerpt(&String::from_utf8_lossy(first).replace(char::is_control, "\u{fffd}"));
        let start = format!("the last records of {source} have keys such as {example}");
        let likely = layout.likely_format(first);
        if let Some(format) = likely
            && keys.iter().all(|key| layout.likely_format(key) == likely)
        {
            let format = format_name(format);
            let remedy = format!("declare the key's columns, with KEY_FORMAT='{format}'");
            return Some(format!("{start}, so {column} matches no plain value: {remedy}"));
        }
        let mut comparisons = self.records.iter().filter_map(|record| record.has_key_as_field(&layout)).peekable();
        (comparisons.peek().is_some() && !comparisons.any(|is_same| is_same)).then(|| {
            format!(
                "{start}, and {column} is read from the key, although the values have another {column}: a field of the value \
                 needs a stream's column without KEY"
            )
        })
    }
}

impl SampleRecord {
    /// Whether the first key column has the value of the field of its name. None if one of them is missing.
    fn has_key_as_field(&self, layout: &KeyLayout) -> Option<bool> {
        let (name, sql_type) = &layout.columns[0];
        let mut key = Vec::new();
        layout.read(self.key.as_deref()?, &mut key, &mut Doubts::Settled).ok()?;
        let choice = Choice::among(json::members(self.json.as_deref()?), name, false);
        let field = choice.get().ok()??;
        let field = Value::read_json(field, sql_type, &mut Doubts::Settled).ok().filter(|field| !field.is_null())?;
        let mut of_key = Vec::new();
        let mut of_field = Vec::new();
        write_text_key(&key[..1], &mut of_key);
        write_text_key(&[field], &mut of_field);
        Some(of_key == of_field)
    }
}

/// The first fields of the objects in an object, each after the name of its object.
fn second_level(object: &str) -> Vec<(Name, String)> {
    let parents = json::members(object).map(|(parent, value)| (Name::exact(&excerpt(&parent)), value));
    let fields = parents
        .flat_map(|(parent, value)| json::members(value).map(move |member| (parent.clone(), member.0.into_owned())));
    fields.take(SQL_COLUMNS_MAX).collect()
}

/// The object or the array in a JSON string, which `->` reads too; otherwise the value itself.
fn opened(value: &str) -> Cow<'_, str> {
    let text = json::string(value).filter(|text| text.starts_with(['{', '[']));
    let inner = text.and_then(|text| json::check(text.as_bytes()).ok().map(str::to_owned));
    inner.map_or(Cow::Borrowed(value), Cow::Owned)
}

/// Adds the place and the error of each nested field that is missing. The first `depth` names of each path have led to
/// `values`.
fn find_unknown(values: &[&str], paths: &[&[Name]], depth: usize, unknown: &mut Vec<(String, String)>) {
    let paths: Vec<_> = paths.iter().copied().filter(|path| path.len() > depth).collect();
    if paths.is_empty() {
        return;
    }
    let values: Vec<_> = values.iter().map(|value| opened(value)).collect();
    let mut members = Members::default();
    values.iter().for_each(|value| members.add(value));
    let names: Vec<_> = members.names.iter().map(String::as_str).collect();
    let mut deeper = vec![Vec::new(); names.len()];
    for path in paths {
        match path[depth].find(names.iter().copied()) {
            Ok(Some(index)) => deeper[index].push(path),
            Ok(None) if depth > 0 && !names.is_empty() && !members.is_incomplete => {
                let parent: Vec<_> = path[..depth].iter().map(Name::to_string).collect();
                let error = path[depth].unknown("field", names.iter().copied());
                unknown.push((format!("in {}, ", excerpt(&parent.join("->"))), error.detail));
            }
            _ => (),
        }
    }
    for (values, paths) in members.values.iter().zip(deeper) {
        find_unknown(values, &paths, depth + 1, unknown);
    }
}

/// The members of some objects, also of those in arrays.
#[derive(Default)]
struct Members<'a> {
    names: Vec<String>,
    /// The values for each of `names`.
    values: Vec<Vec<&'a str>>,
    count: usize,
    /// Whether there can be other names: beyond a limit, or in an element that is a string with JSON.
    is_incomplete: bool,
}

impl<'a> Members<'a> {
    fn add(&mut self, value: &'a str) {
        self.is_incomplete |= value.starts_with("\"{") && matches!(opened(value), Cow::Owned(_));
        for element in json::elements(value) {
            if !self.count_one() {
                return;
            }
            self.add(element);
        }
        for (name, value) in json::members(value) {
            if !self.count_one() {
                return;
            }
            match self.names.iter().position(|known| *known == name) {
                Some(index) => self.values[index].push(value),
                None => {
                    self.names.push(name.into_owned());
                    self.values.push(vec![value]);
                }
            }
        }
    }

    /// Returns false at a limit.
    fn count_one(&mut self) -> bool {
        levada_model::cancellation_point();
        self.count += 1;
        let has_room = self.count <= VALUES_MAX && self.names.len() < SQL_COLUMNS_MAX;
        self.is_incomplete |= !has_room;
        has_room
    }
}
