//! The members of a JSON object that columns name, found in the scan that also checks the text.

use std::borrow::Cow;

use levada_model::json::{self, Choice, JsonError};

use super::excess::{read_rest, subject_of_part, warn_of_cut_time};
use crate::binder::Scope;
use crate::cast::expected;
use crate::error::SqlError;
use crate::faults::Faults;
use crate::syntax::{Expr, ExprKind, differs_only_by_case};
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::{Failure, Value};

/// The names to find.
#[derive(Default)]
pub(super) struct Fields {
    list: Vec<Field>,
    /// A [bit](length_bit) for each length that a member with one of the names can have. Most other members need no
    /// further test.
    lengths: u64,
}

/// The JSON text of the field that was found for each name.
pub(super) type FoundFields<'a> = Vec<Choice<'a, &'a str>>;

#[derive(PartialEq)]
struct Field {
    name: String,
    is_exact: bool,
    is_ascii: bool,
}

/// Reads all columns of the JSON rows that a step has written.
pub(crate) struct RowDecoder {
    columns: Vec<(String, Type)>,
    /// For each column, whether an expression has named it.
    used: Vec<bool>,
}

impl Fields {
    /// Adds a name if it is new, and returns its index.
    pub(super) fn add(&mut self, name: &str, is_exact: bool) -> usize {
        let field = Field { name: name.to_owned(), is_exact, is_ascii: name.is_ascii() };
        self.lengths |= if field.is_ascii { length_bit(name) } else { u64::MAX };
        self.list.iter().position(|known| *known == field).unwrap_or_else(|| {
            self.list.push(field);
            self.list.len() - 1
        })
    }

    /// Replaces `found`, and returns the JSON text of the whole value. It is not inlined, so that the scan has all
    /// registers.
    #[inline(never)]
    pub(super) fn find<'a>(&self, value: &'a [u8], found: &mut FoundFields<'a>) -> Result<&'a str, JsonError> {
        found.clear();
        found.resize_with(self.list.len(), Choice::default);
        json::scan(value, &mut |member| {
            let name = member.name();
            if self.lengths & length_bit(&name) != 0 {
                self.offer(name, member.value, found);
            }
        })
    }

    #[inline]
    fn offer<'a>(&self, name: Cow<'a, str>, value: &'a str, found: &mut FoundFields<'a>) {
        for (field, choice) in self.list.iter().zip(found) {
            if field.is_ascii && field.name.len() != name.len() {
                continue;
            }
            if name == field.name {
                *choice = Choice::Exact(value);
            } else if field.is_similar(&name) {
                choice.offer_similar(name.clone(), value);
            }
        }
    }
}

impl Field {
    #[inline(never)]
    fn is_similar(&self, name: &str) -> bool {
        !self.is_exact
            && if self.is_ascii { self.name.eq_ignore_ascii_case(name) } else { differs_only_by_case(&self.name, name) }
    }
}

impl RowDecoder {
    pub(crate) fn new(columns: &[(String, Type)]) -> Self {
        Self { columns: columns.to_vec(), used: vec![false; columns.len()] }
    }

    /// Returns the name of each column that an expression has used, and `None` for the others.
    pub(crate) fn used_names(&self) -> impl Iterator<Item = Option<&str>> {
        self.columns.iter().zip(&self.used).map(|(column, is_used)| is_used.then_some(&*column.0))
    }

    /// Creates a decoder for only those columns that the expressions may use.
    pub(crate) fn of_used<'a>(columns: &[(String, Type)], values: impl IntoIterator<Item = &'a Expr>) -> Self {
        let names: Vec<_> = values.into_iter().flat_map(Expr::parts).filter_map(Expr::as_column).collect();
        let used = columns.iter().filter(|column| names.iter().any(|name| name.find([&*column.0]) == Ok(Some(0))));
        Self::new(&used.cloned().collect::<Vec<_>>())
    }

    pub(crate) fn columns(&self) -> &[(String, Type)] {
        &self.columns
    }

    /// Replaces `row` by the values of the columns. One that is missing is NULL, and so is one that fails.
    pub(crate) fn decode<'a>(&self, json_row: &'a [u8], row: &mut Vec<Value<'a>>, faults: &mut Faults) {
        self.decode_with(json_row, row, faults, |_| true);
    }

    /// Decodes a row, but leaves an unused string column NULL. Such a column cannot fail, so the faults are the same.
    pub(crate) fn decode_used<'a>(&self, json_row: &'a [u8], row: &mut Vec<Value<'a>>, faults: &mut Faults) {
        self.decode_with(json_row, row, faults, |index| {
            self.used[index] || !matches!(self.columns[index].1, Type::String)
        });
    }

    fn decode_with<'a>(
        &self,
        json_row: &'a [u8],
        row: &mut Vec<Value<'a>>,
        faults: &mut Faults,
        is_read: impl Fn(usize) -> bool,
    ) {
        row.clear();
        row.resize_with(self.columns.len(), Value::default);
        if self.columns.is_empty() {
            return;
        }
        // The members are usually in the order of the columns.
        let mut next = 0;
        let scanned = json::scan(json_row, &mut |member| {
            let wanted = member.name();
            let index = match self.columns.get(next) {
                Some(column) if column.0 == wanted => next,
                _ if let Some(index) = self.find_from(next, &wanted) => index,
                _ => return,
            };
            next = index + 1;
            if !is_read(index) {
                return;
            }
            let (name, ty) = &self.columns[index];
            row[index] = Value::read_json(member.value, ty, &mut Doubts::Settled)
                .unwrap_or_else(|failure| rest_of_column(name, ty, member.value, failure, faults));
            warn_of_cut_time(name, ty, member.value, &[], faults);
        });
        if scanned.is_err() {
            row.fill(Value::Null);
            faults.fail("all columns", expected(&Type::Json), &Value::Null);
        }
    }

    fn find_from(&self, first: usize, name: &str) -> Option<usize> {
        (first..self.columns.len()).chain(0..first).find(|index| self.columns[*index].0 == name)
    }
}

impl Scope for RowDecoder {
    fn resolve(&mut self, expr: &Expr, _: bool) -> Result<Option<(usize, Type)>, SqlError> {
        let ExprKind::Column { source: None, name } = &expr.kind else { return Ok(None) };
        let names = self.columns.iter().map(|column| &*column.0);
        let index = name.find(names.clone())?.ok_or_else(|| name.unknown("column", names))?;
        self.used[index] = true;
        Ok(Some((index, self.columns[index].1.clone())))
    }
}

/// Counts a column that has failed, and returns the parts of it that fit its type.
#[cold]
fn rest_of_column<'a>(name: &str, ty: &Type, json: &'a str, failure: Failure, faults: &mut Faults) -> Value<'a> {
    let whole = Value::json(json);
    let mut lost = None;
    let rest = read_rest(whole.clone(), ty, false, &mut lost, &mut Doubts::Settled);
    match lost {
        Some((part, failure)) if rest.is_some() => faults.fail(&subject_of_part(name, ty), failure, &part),
        _ => faults.fail(name, failure, &whole),
    }
    rest.unwrap_or_default()
}

fn length_bit(name: &str) -> u64 {
    1 << (name.len() % 64)
}
