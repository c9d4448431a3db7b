//! What the names in the expressions of a chain mean, and the row that a select list makes. Not here: how a column is
//! read (`chain`).

use std::mem;

use levada_api::ProcessorRow;

use super::{Item, RowChain};
use crate::binder::{Scope, bind, bind_as};
use crate::error::{Span, SqlError};
use crate::expression::Bound;
use crate::formats::{Layout, ValueLayout, invalid};
use crate::functions::exploded_type;
use crate::limits::SQL_COLUMNS_MAX;
use crate::rows::program::{Column, ColumnSource, Operation, Spread};
use crate::syntax::{ColumnDefinition, ColumnRole, Expr, ExprKind, Name, SelectItem};
use crate::types::Type;

/// The columns that each record has. Those of windows are last.
static PSEUDO_COLUMNS: [(&str, Type, ColumnSource); 7] = [
    ("ROWTIME", Type::BigInt, ColumnSource::Time),
    ("ROWPARTITION", Type::Int, ColumnSource::Partition),
    ("ROWOFFSET", Type::BigInt, ColumnSource::Offset),
    ("ROWKEY", Type::String, ColumnSource::KeyText),
    ("ROWVALUE", Type::Json, ColumnSource::JsonValue),
    ("WINDOWSTART", Type::BigInt, ColumnSource::Window(0)),
    ("WINDOWEND", Type::BigInt, ColumnSource::Window(1)),
];

impl RowChain {
    /// A column of the row hides a pseudo column, and that hides a field.
    pub(in crate::rows) fn column(&mut self, name: &Name) -> Result<Column, SqlError> {
        if let Some(column) = self.find_named(name)? {
            return Ok(column.clone());
        }
        let pseudo = find_pseudo_column(name, self.key.as_ref().is_some_and(|key| key.is_windowed));
        let spreads: Vec<_> = self.spreads().cloned().collect();
        let (text, ty, source) = match (pseudo, &spreads[..]) {
            (Some((_, _, ColumnSource::JsonValue)), _)
                if matches!(self.reader.value, Some(ValueLayout::Delimited(_) | ValueLayout::Kafka)) =>
            {
                return Err(SqlError::invalid(name.span, "ROWVALUE needs the VALUE_FORMAT JSON: name the columns"));
            }
            (Some((text, ty, source)), _) => (*text, ty, Some(source.clone())),
            (None, []) => return Err(name.unknown("column", self.named().map(|column| &*column.name))),
            (None, [Spread { is_record: true, .. }]) => (&*name.text, &Type::Json, None),
            (None, _) => return Ok(self.find_among(name, spreads)),
        };
        if let Some((column, _)) = self.implicit.iter().find(|known| known.0.name == text && known.1 == name.is_quoted)
        {
            return Ok(column.clone());
        }
        if self.implicit.len() >= SQL_COLUMNS_MAX {
            return Err(SqlError::too_large(
                name.span,
                format!("a query may name {SQL_COLUMNS_MAX} fields of a source"),
            ));
        }
        let column = self.declare(text, ty, source, name.is_quoted);
        self.implicit.push((column.clone(), name.is_quoted));
        Ok(column)
    }

    fn find_named(&self, name: &Name) -> Result<Option<&Column>, SqlError> {
        Ok(name.find(self.named().map(|column| &*column.name))?.and_then(|index| self.named().nth(index)))
    }

    fn find_among(&mut self, name: &Name, among: Vec<Spread>) -> Column {
        among.iter().for_each(|spread| self.need(spread.slot));
        let slot = self.new_slot();
        self.operations.push(Operation::Find { slot, name: name.text.clone(), is_exact: name.is_quoted, among });
        Column { name: name.text.clone(), ty: Type::Json, slot }
    }

    pub(super) fn project(&mut self, list: &[SelectItem]) -> Result<(), SqlError> {
        let mut items = Vec::new();
        let mut computations = Vec::new();
        self.explodes = Some(Vec::new());
        for (index, item) in list.iter().enumerate() {
            match item {
                SelectItem::All { source: Some(source), .. } => return Err(unknown_source(source)),
                SelectItem::All { .. } => items.extend_from_slice(&self.items),
                SelectItem::Fields { value, prefix } => {
                    let object = bind_as(value, &Type::Json, self)?;
                    let slot = self.slot_for(object, &mut computations);
                    let prefix = prefix.as_ref().map(|prefix| format!("{}_", prefix.text)).unwrap_or_default();
                    items.push(Item::Spread(Spread { slot, prefix, is_record: false }));
                }
                SelectItem::Value { value: Expr { kind: ExprKind::Column { source: None, name }, .. }, alias }
                    if let Some(column) = self.column_with_excess(name) =>
                {
                    self.read(column.slot);
                    let name = alias.as_ref().map_or(column.name, |alias| alias.text.clone());
                    items.push(Item::Column(Column { name, ..column }));
                }
                SelectItem::Value { value, alias } => {
                    let bound = bind(value, self)?;
                    let name = match (alias, &value.kind) {
                        (Some(alias), _) => alias.text.clone(),
                        (None, ExprKind::Column { name, .. }) => self.column(name)?.name,
                        (None, _) => format!("col_{index}"),
                    };
                    let ty = bound.ty().clone();
                    items.push(Item::Column(Column { name, ty, slot: self.slot_for(bound, &mut computations) }));
                }
            }
            if items.len() > SQL_COLUMNS_MAX {
                return Err(SqlError::too_large(Span::default(), format!("a row may have {SQL_COLUMNS_MAX} columns")));
            }
        }
        self.operations.extend(self.explodes.take().filter(|arrays| !arrays.is_empty()).map(Operation::Explode));
        self.operations.append(&mut computations);
        (self.items, self.is_unchanged) = (items, false);
        let mut names = self.named().map(|column| &column.name).enumerate();
        match names.find(|(index, name)| self.named().take(*index).any(|earlier| earlier.name == **name)) {
            Some((_, name)) => {
                Err(invalid(format!("the column {} is there twice: rename one with AS", Name::exact(name))))
            }
            None => Ok(()),
        }
    }

    fn column_with_excess(&self, name: &Name) -> Option<Column> {
        let column = self.find_named(name).ok()??;
        column.ty.contains(|ty| *ty == Type::Double || ty.is_time()).then(|| column.clone())
    }

    /// The columns and fields of the source that the chain reads, if all its columns at the end are used.
    pub(in crate::rows) fn into_read_columns(mut self, row: &ProcessorRow) -> Result<Vec<ColumnDefinition>, SqlError> {
        let passed: Vec<_> = self.named().map(|column| column.slot).collect();
        let time = row.timestamp.as_deref().unwrap_or_default();
        passed.into_iter().for_each(|slot| self.slots[slot] = None);
        // The declared columns have the first slots.
        let declared = Layout::new(row)?.columns.into_iter().zip(&self.slots);
        let read = declared.filter(|(column, unread)| {
            unread.is_none() || column.name.text == time || (column.role.is_key() && self.reader.is_table)
        });
        let fields =
            self.implicit.iter().filter(|(column, _)| PSEUDO_COLUMNS.iter().all(|pseudo| pseudo.0 != column.name));
        let fields = fields.map(|(column, _)| ColumnDefinition {
            name: Name::exact(&column.name),
            sql_type: Type::Json,
            role: ColumnRole::Value,
        });
        Ok(read.map(|(column, _)| column).chain(fields).collect())
    }

    /// The slot for an expression of a select list. A plain column stays in its own.
    fn slot_for(&mut self, bound: Bound, computations: &mut Vec<Operation>) -> usize {
        bound.slot().unwrap_or_else(|| {
            let slot = self.new_slot();
            computations.push(Operation::Compute(slot, bound));
            slot
        })
    }

    fn explode(&mut self, array: &Expr, mut arrays: Vec<(usize, Bound)>) -> Result<(usize, Type), SqlError> {
        if self.reader.is_table {
            return Err(SqlError::invalid(array.span, "EXPLODE needs a stream: a table has one row for each key"));
        }
        let element = exploded_type(bind(array, self)?.ty(), array.span)?;
        let slot = self.new_slot();
        arrays.push((slot, bind_as(array, &Type::Array(element.clone().into()), self)?));
        self.explodes = Some(arrays);
        Ok((slot, element))
    }
}

impl Scope for RowChain {
    fn resolve(&mut self, expr: &Expr, is_in_lambda: bool) -> Result<Option<(usize, Type)>, SqlError> {
        let mut path = mem::take(&mut self.path);
        match &expr.kind {
            // The parameter of a lambda is not offered, so its path would stay for the next column.
            ExprKind::Field { name, .. } if !is_in_lambda => {
                path.push(name.text.clone());
                self.path = path;
                Ok(None)
            }
            ExprKind::Column { source: Some(source), .. } => Err(unknown_source(source)),
            ExprKind::Column { name, .. } => {
                let column = self.column(name)?;
                self.need_part(column.slot, path);
                Ok(Some((column.slot, column.ty)))
            }
            ExprKind::Call { name, arguments, .. } if name.is("EXPLODE") && arguments.len() == 1 && !is_in_lambda => {
                self.explodes.take().map(|arrays| self.explode(&arguments[0], arrays)).transpose()
            }
            _ => Ok(None),
        }
    }
}

/// The name and the type of the pseudo column with this name.
pub(crate) fn pseudo_column(name: &Name, is_windowed: bool) -> Option<(&'static str, Type)> {
    find_pseudo_column(name, is_windowed).map(|(name, ty, _)| (*name, ty.clone()))
}

fn find_pseudo_column(name: &Name, is_windowed: bool) -> Option<&'static (&'static str, Type, ColumnSource)> {
    PSEUDO_COLUMNS
        .iter()
        .find(|(word, _, source)| name.is(word) && (is_windowed || !matches!(source, ColumnSource::Window(_))))
}

fn unknown_source(source: &Name) -> SqlError {
    SqlError::invalid(source.span, format!("a step has one row: remove {source} and the dot, or write {source}->field"))
}
