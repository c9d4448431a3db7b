//! The columns that a step or a query gives, with their names.

use levada_api::echo;

use crate::error::{Span, SqlError};
use crate::limits::SQL_COLUMNS_MAX;
use crate::plan::catalog::Column;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::plan::types::OpenFields;
use crate::syntax::{Expr, ExprKind, List, Name, SelectItem};
use crate::types::Type;

/// Longest text that is the name of a computed column. Each row between two steps has the name.
const COMPUTED_NAME_CHARS_MAX: usize = 40;

/// A select list of resolved expressions.
#[derive(Clone, Default)]
pub(in crate::plan) struct Outputs {
    pub(in crate::plan) named: Vec<Output>,
    /// The items that pass undeclared fields.
    pub(in crate::plan) open: Vec<Spread>,
}

/// A `*` or a `value->*` over undeclared fields.
#[derive(Clone)]
pub(in crate::plan) struct Spread {
    pub(in crate::plan) fields: OpenFields,
    pub(in crate::plan) item: SelectItem,
    /// The source of the `SELECT` whose fields these are. None for `value->*`.
    pub(in crate::plan) source: Option<usize>,
    /// What this `SELECT` puts before their names.
    pub(in crate::plan) prefix: String,
}

#[derive(Clone)]
pub(in crate::plan) struct Output {
    pub(in crate::plan) name: String,
    pub(in crate::plan) value: Expr,
    /// The text that `value` had at first.
    pub(in crate::plan) text: String,
}

/// Where the name of a selected column comes from.
enum Naming {
    Given(String),
    /// The column's own name. In a join, it gets its source's alias if another one has it too.
    Column {
        name: String,
        source: Option<usize>,
    },
    Position,
}

/// The names in a join that `*` prefixes with the alias of their source.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prefixes {
    None,
    /// Only the undeclared fields.
    Fields,
    ColumnsAndFields,
}

/// A select list while it is resolved.
struct Selection<'a, 'n> {
    names: &'a mut Names<'n>,
    prefixes: Prefixes,
    named: Vec<(Expr, Naming)>,
    open: Vec<Spread>,
}

impl Outputs {
    /// Resolves what follows `SELECT`. In an inner query, `*` gives prefixes only to the names that could clash.
    pub(in crate::plan) fn of_items(
        items: &[SelectItem],
        is_result: bool,
        names: &mut Names<'_>,
    ) -> Result<Self, SqlError> {
        let is_spread = |index: &usize| {
            let is_own = |alias: &Name| names.source(alias) == Ok(*index);
            let has_star = |item: &SelectItem| matches!(item, SelectItem::All { source, .. } if source.as_ref().is_none_or(is_own));
            names.sources[*index].is_open() && items.iter().any(has_star)
        };
        let prefixes = if is_result {
            Prefixes::ColumnsAndFields
        } else if (0..names.sources.len()).filter(is_spread).count() > 1 {
            Prefixes::Fields
        } else {
            Prefixes::None
        };
        let mut selection = Selection { names, prefixes, named: Vec::new(), open: Vec::new() };
        items.iter().try_for_each(|item| selection.add(item))?;
        selection.finish()
    }

    /// All columns of a relation, as they are.
    pub(in crate::plan) fn of_columns(columns: &[Column]) -> Result<Self, SqlError> {
        let mut outputs = Self::default();
        columns
            .iter()
            .try_for_each(|column| outputs.push(column.name.clone(), Expr::column(&column.name, Span::default())))
            .and(Ok(outputs))
    }

    pub(in crate::plan) fn push(&mut self, name: String, value: Expr) -> Result<(), SqlError> {
        check_count(self.named.len() + 1, value.span)?;
        if self.has_name(&name) {
            return Err(SqlError::invalid(
                value.span,
                format!("two columns are named {}: rename one with AS", echo(&name)),
            ));
        }
        self.named.push(Output { name, text: value.to_string(), value });
        Ok(())
    }

    /// The index of the column with this value.
    pub(in crate::plan) fn position(&self, value: &Expr) -> Option<usize> {
        let text = value.to_string();
        self.named.iter().position(|output| output.text == text)
    }

    /// Gives the value a column unless it has one, and returns that column. A computed one is named by its text, so
    /// that a document changes only where its values do.
    pub(in crate::plan) fn carry(&mut self, value: &Expr) -> Result<Expr, SqlError> {
        self.carry_as(value.as_column().map_or_else(|| short_text(value), |name| name.text.clone()), value)
    }

    /// Carries a value like [`carry`](Self::carry), but derives the name of a new column from `name`.
    pub(in crate::plan) fn carry_as(&mut self, name: String, value: &Expr) -> Result<Expr, SqlError> {
        if let Some(index) = self.position(value) {
            return Ok(column_for(&self.named[index].name, value));
        }
        let name = self.unused_name(name);
        let column = column_for(&name, value);
        self.push(name, value.clone()).and(Ok(column))
    }

    /// Carries an expression if it is a column, and replaces it by its new one. Returns whether it is one.
    pub(in crate::plan) fn carry_column(&mut self, expr: &mut Expr) -> Result<bool, SqlError> {
        let is_column = expr.as_column().is_some();
        if is_column {
            *expr = self.carry(expr)?;
        }
        Ok(is_column)
    }

    /// Carries and replaces an expression if it has one of these texts. Returns whether it has.
    pub(in crate::plan) fn carry_listed(&mut self, expr: &mut Expr, texts: &[String]) -> Result<bool, SqlError> {
        let is_listed = texts.contains(&expr.to_string());
        if is_listed {
            *expr = self.carry(expr)?;
        }
        Ok(is_listed)
    }

    /// The columns that have one of these values.
    pub(in crate::plan) fn columns_with(&self, values: &[Expr]) -> Vec<Expr> {
        let texts: Vec<_> = values.iter().map(Expr::to_string).collect();
        let found = self.named.iter().filter(|output| texts.contains(&output.text));
        found.map(|output| column_for(&output.name, &output.value)).collect()
    }

    /// Lets the columns be found by the values that they have now.
    pub(in crate::plan) fn note_changes(&mut self) {
        self.named.iter_mut().for_each(|output| output.text = output.value.to_string());
    }

    pub(in crate::plan) fn check_no_spread(&self) -> Result<(), SqlError> {
        let span = match self.open.first().map(|spread| &spread.item) {
            Some(SelectItem::All { span, .. }) => *span,
            Some(SelectItem::Fields { value, .. } | SelectItem::Value { value, .. }) => value.span,
            None => return Ok(()),
        };
        Err(SqlError::invalid(span, "a group has no single row for *: select its key and aggregates"))
    }

    pub(in crate::plan) fn unused_name(&self, mut name: String) -> String {
        while self.has_name(&name) {
            name.push('_');
        }
        name
    }

    pub(in crate::plan) fn aliases(&self) -> Vec<(&str, &Expr)> {
        self.named.iter().map(|output| (output.name.as_str(), &output.value)).collect()
    }

    pub(in crate::plan) fn values(&self) -> Vec<&Expr> {
        let open = self.open.iter().filter_map(|spread| spread.item.value());
        self.named.iter().map(|output| &output.value).chain(open).collect()
    }

    /// Whether it can give several rows for one.
    pub(in crate::plan) fn explodes(&self) -> bool {
        self.values().iter().any(|value| trees::find_call(value, &|name| name.is("EXPLODE")).is_some())
    }

    /// Checks the named values, and returns their columns.
    pub(in crate::plan) fn columns(&self, names: &Names<'_>) -> Result<Vec<Column>, SqlError> {
        self.named.iter().map(|output| Ok(Column::new(&output.name, names.type_of(&output.value)?))).collect()
    }

    pub(in crate::plan) fn items(&self) -> Vec<SelectItem> {
        let mut items: Vec<_> = self.named.iter().map(Output::item).collect();
        for Spread { fields, item, .. } in self.open.iter().rev() {
            items.insert(fields.at, item.clone());
        }
        items
    }

    pub(in crate::plan) fn text(&self) -> String {
        List(&self.items()).to_string()
    }

    /// Returns the values for steps that no longer see the record, so `*` becomes the fields of the record's value.
    pub(in crate::plan) fn values_mut(&mut self) -> Vec<&mut Expr> {
        let mut values: Vec<_> = self.named.iter_mut().map(|output| &mut output.value).collect();
        for Spread { item, .. } in &mut self.open {
            if let SelectItem::All { span, .. } = *item {
                *item = SelectItem::Fields { value: Expr::column("ROWVALUE", span), prefix: None };
            }
            if let SelectItem::Fields { value, .. } = item {
                values.push(value);
            }
        }
        values
    }

    fn has_name(&self, name: &str) -> bool {
        self.named.iter().any(|output| output.name == name)
    }
}

impl Output {
    fn item(&self) -> SelectItem {
        let needs_alias = self.value.as_column().is_none_or(|column| column.text != self.name);
        SelectItem::Value { value: self.value.clone(), alias: needs_alias.then(|| Name::exact(&self.name)) }
    }
}

impl Selection<'_, '_> {
    fn add(&mut self, item: &SelectItem) -> Result<(), SqlError> {
        match item {
            SelectItem::All { source: Some(source), span } => self.add_all(self.names.source(source)?, &[], *span),
            SelectItem::All { source: None, span } if self.names.sources.is_empty() => {
                Err(SqlError::invalid(*span, "* needs a source: add FROM"))
            }
            SelectItem::All { source: None, span } => {
                let merged = self.names.merged.clone();
                merged.iter().try_for_each(|(name, value)| self.push(value.clone(), Naming::Given(name.clone())))?;
                let shown: Vec<_> = merged.iter().map(|(name, _)| name.as_str()).collect();
                (0..self.names.sources.len()).try_for_each(|index| self.add_all(index, &shown, *span))
            }
            SelectItem::Fields { value, prefix } => {
                let value = self.names.resolve(value)?;
                self.add_fields(value, prefix.clone())
            }
            SelectItem::Value { value, alias } => {
                let written = value.as_column();
                let value = self.names.resolve(value)?;
                self.names.selected.extend(alias.iter().map(|alias| (alias.text.clone(), value.clone())));
                let naming = match (alias, &value.kind, value.as_column().and_then(|name| self.names.origin(name))) {
                    (Some(name), ..) | (_, ExprKind::Field { name, .. }, _) => Naming::Given(name.text.clone()),
                    (.., Some(origin)) => Naming::Column { name: origin.name.text.clone(), source: origin.source },
                    // `CURRENT_DATE` is written as a column, but is none.
                    _ => written.map_or(Naming::Position, |name| Naming::Given(name.text.clone())),
                };
                self.push(value, naming)
            }
        }
    }

    fn push(&mut self, value: Expr, naming: Naming) -> Result<(), SqlError> {
        check_count(self.named.len() + 1, value.span)?;
        self.named.push((value, naming));
        Ok(())
    }

    /// `shown` has the columns of `USING`, which `*` has already.
    fn add_all(&mut self, index: usize, shown: &[&str], span: Span) -> Result<(), SqlError> {
        let source = self.names.sources[index].clone();
        let is_join = self.names.is_join();
        let alias = (is_join && self.prefixes != Prefixes::None).then(|| Name::exact(&source.alias));
        let prefix = prefix_text(alias.as_ref());
        let first = self.named.len();
        let spread = |fields, item| Spread { fields, item, source: Some(index), prefix: prefix.clone() };
        if let Some(stored) = &source.stored
            && source.is_open()
        {
            let item = match is_join {
                true => SelectItem::Fields {
                    value: self.names.column_of(index, &Name::exact("ROWVALUE"), span)?,
                    prefix: alias,
                },
                false => SelectItem::All { source: None, span },
            };
            self.open.push(spread(OpenFields { at: first, source: Some(stored.index), prefix: prefix.clone() }, item));
            return Ok(());
        }
        let bounds =
            ["WINDOWSTART", "WINDOWEND"].into_iter().filter(|bound| source.is_windowed() && !source.has_column(bound));
        for name in source.columns.iter().map(|column| column.name.as_str()).chain(bounds) {
            if !shown.iter().any(|merged| merged.eq_ignore_ascii_case(name)) {
                let value = self.names.column_of(index, &Name::exact(name), span)?;
                let naming = match self.prefixes {
                    Prefixes::ColumnsAndFields => Naming::Given(prefix.clone() + name),
                    Prefixes::None | Prefixes::Fields => Naming::Column { name: name.to_owned(), source: Some(index) },
                };
                self.push(value, naming)?;
            }
        }
        for (number, inner) in source.spreads.iter().enumerate() {
            let at = (first + inner.at).min(self.named.len());
            let whole = prefix.clone() + &inner.prefix;
            let item = SelectItem::Fields {
                value: self.names.spread_of(index, number, span),
                prefix: whole.strip_suffix('_').map(Name::exact),
            };
            self.open.push(spread(OpenFields { at, source: inner.source, prefix: whole }, item));
        }
        Ok(())
    }

    fn add_fields(&mut self, value: Expr, prefix: Option<Name>) -> Result<(), SqlError> {
        if let Some(call) = self.names.find_aggregate(&value) {
            return Err(SqlError::invalid(call.span, "->* cannot follow an aggregate: name each field"));
        }
        match self.names.result_type(&value)? {
            Type::Json => {
                let fields = OpenFields { at: self.named.len(), source: None, prefix: prefix_text(prefix.as_ref()) };
                self.open.push(Spread {
                    prefix: fields.prefix.clone(),
                    fields,
                    item: SelectItem::Fields { value, prefix },
                    source: None,
                });
                Ok(())
            }
            Type::Struct(fields) => fields.iter().try_for_each(|(name, _)| {
                let copy = self.names.expand(&value, value.span)?;
                let kind = ExprKind::Field { value: copy.into(), name: Name::exact(name) };
                self.push(Expr::new(kind, value.span), Naming::Given(prefix_text(prefix.as_ref()) + name))
            }),
            other => Err(SqlError::invalid(value.span, format!("->* needs a STRUCT or JSON, but this is {other}"))),
        }
    }

    fn finish(self) -> Result<Outputs, SqlError> {
        let mut outputs = Outputs { named: Vec::new(), open: self.open };
        let mut unnamed = 0..;
        for (value, naming) in &self.named {
            let name = match naming {
                Naming::Column { name, source: Some(source) }
                    if self.names.is_join() && self.named.iter().filter(|other| other.1.is(name)).count() > 1 =>
                {
                    format!("{}_{name}", self.names.sources[*source].alias)
                }
                Naming::Given(name) | Naming::Column { name, .. } => name.clone(),
                Naming::Position => {
                    let mut names = unnamed.by_ref().map(|number| format!("col_{number}"));
                    names.find(|name| !self.named.iter().any(|other| other.1.is(name))).unwrap_or_default()
                }
            };
            outputs.push(name, value.clone())?;
        }
        Ok(outputs)
    }
}

impl Naming {
    fn is(&self, text: &str) -> bool {
        matches!(self, Self::Given(name) | Self::Column { name, .. } if name == text)
    }
}

fn prefix_text(prefix: Option<&Name>) -> String {
    prefix.map_or_else(String::new, |prefix| format!("{}_", prefix.text))
}

/// The text of an expression, or its beginning and its FNV-1a hash. Stored documents have it, so the hash must not
/// change.
pub(in crate::plan) fn short_text(value: &Expr) -> String {
    let text = value.to_string();
    if text.chars().count() <= COMPUTED_NAME_CHARS_MAX {
        return text;
    }
    let hash =
        text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    format!("{}#{hash:016x}", text.chars().take(COMPUTED_NAME_CHARS_MAX / 2).collect::<String>())
}

fn check_count(count: usize, span: Span) -> Result<(), SqlError> {
    if count > SQL_COLUMNS_MAX {
        return Err(SqlError::too_large(span, format!("a row has at most {SQL_COLUMNS_MAX} columns: select fewer")));
    }
    Ok(())
}

/// The column that takes the place of a value.
fn column_for(name: &str, value: &Expr) -> Expr {
    value.replaced_by(Expr::column(name, value.span).kind)
}
