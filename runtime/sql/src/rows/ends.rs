//! The end of a chain: how its rows become records for the next step, for a group, or for the sink.

use levada_api::{KeyFormatWord, RowFormat, SinkRow, SinkSchema};
use levada_model::{RecordPart, json};

use super::chain::{Item, RowChain};
use super::program::{Column, GroupEnd, KeyEnd, ObjectPart, Operation, RowProgram, ValueEnd};
use crate::binder::bind;
use crate::error::{Span, SqlError};
use crate::expression::Bound;
use crate::formats::{KeyLayout, NEEDS_COLUMNS, ValueLayout, encoded, invalid};
use crate::syntax::{Expr, Name};
use crate::types::Type;

impl RowChain {
    /// Ends it with JSON rows. The key and the headers stay.
    pub fn into_rows(self) -> RowProgram {
        self.into_objects(KeyEnd::Unchanged, GroupEnd::None)
    }

    /// Ends it with JSON rows, and each output has the group key for these columns. Unless it `keeps_null`, a row
    /// with NULL in one of them has no group.
    ///
    /// # Errors
    /// If a column does not exist.
    pub fn into_groups(mut self, columns: &[String], keeps_null: bool) -> Result<RowProgram, SqlError> {
        let keys = self.bind_names(columns)?;
        let slots = match &keys[..] {
            [key] if let Some(slot) = key.slot() => slot..slot + 1,
            _ => self.compute(keys),
        };
        let group = if keeps_null { GroupEnd::Partition(slots) } else { GroupEnd::Slots(slots) };
        Ok(self.into_objects(KeyEnd::Unchanged, group))
    }

    /// Ends it with records in the formats of a sink.
    ///
    /// # Errors
    /// If the columns do not fit the formats.
    pub fn into_sink(mut self, sink: &SinkRow) -> Result<RowProgram, SqlError> {
        check_schemas(sink)?;
        let key = self.sink_key(sink)?;
        let time = self.find_time(sink.timestamp.as_deref(), sink.timestamp_format.as_deref())?;
        let time = time.map(|(column, pattern)| (column.slot, pattern));
        time.iter().for_each(|(slot, _)| self.need(*slot));
        let columns: Vec<Column> = self.named().filter(|column| !sink.key.contains(&column.name)).cloned().collect();
        let types: Vec<_> = columns.iter().map(|column| (column.name.clone(), column.ty.clone())).collect();
        let program = match ValueLayout::new(sink.format, (!self.columns().is_open).then_some(&types))? {
            layout if let Some(schema) = &sink.value_schema => {
                let is_record = layout == ValueLayout::Object;
                let mut columns = if is_record { self.fields_of(schema, &sink.key)? } else { columns };
                columns.iter_mut().for_each(|column| column.slot = self.pass_whole(column.slot));
                let value = ValueEnd::Encoded { columns, is_record, as_text: schema.as_text.clone() };
                self.into_program(key, value, GroupEnd::None)
            }
            ValueLayout::Object => self.into_objects(key, GroupEnd::None),
            layout => {
                columns.iter().for_each(|column| self.need(column.slot));
                self.into_program(key, ValueEnd::Columns(layout, columns), GroupEnd::None)
            }
        };
        Ok(RowProgram { time, ..program })
    }

    pub(super) fn into_objects(mut self, key: KeyEnd, group: GroupEnd) -> RowProgram {
        if self.is_unchanged {
            return self.into_program(key, ValueEnd::Unchanged, group);
        }
        let mut parts = Vec::new();
        let mut names = Vec::new();
        for item in std::mem::take(&mut self.items) {
            match item {
                Item::Column(Column { name, slot, .. }) => {
                    let slot = if self.writes_whole_rows {
                        self.pass_whole(slot)
                    } else {
                        self.pass(slot);
                        slot
                    };
                    let mut start = vec![b','];
                    json::write_string(&name, &mut start);
                    start.push(b':');
                    parts.push(ObjectPart::Column(start, slot));
                    names.push(name);
                }
                Item::Spread(spread) => {
                    self.need(spread.slot);
                    parts.push(ObjectPart::Spread(spread));
                }
            }
        }
        self.into_program(key, ValueEnd::Object(parts, names), group)
    }

    pub(super) fn into_program(mut self, mut key: KeyEnd, value: ValueEnd, group: GroupEnd) -> RowProgram {
        if let (KeyEnd::Unchanged, Some(own)) = (&key, self.key.take_if(|own| own.has_schema())) {
            key = KeyEnd::Converted(own.of_rows());
            self.reader.key = Some(own);
        }
        for operation in &mut self.operations {
            if let Operation::Load(slot, load) = operation {
                load.is_passed &= !self.operands.contains(slot);
                if let Some(parts) = &mut self.cut_parts
                    && load.ty.contains(Type::is_time)
                {
                    load.cut_parts = parts.remove(slot).unwrap_or_default();
                }
            }
        }
        // Each subscriber of a push query keeps its programs.
        self.operations.shrink_to_fit();
        let Self { reader, operations, steps, slots, .. } = self;
        RowProgram { reader, slots: slots.len(), operations, steps, key, value, group, group_rows: None, time: None }
    }

    /// The columns that are written with a schema, with the names of its fields.
    fn fields_of(&self, schema: &SinkSchema, key: &[String]) -> Result<Vec<Column>, SqlError> {
        if self.columns().is_open {
            return Err(invalid(NEEDS_COLUMNS));
        }
        let fields = self.named().filter_map(|column| match encoded::field_of(schema, &column.name) {
            Some(field) => Some(Column { name: field.to_owned(), ..column.clone() }),
            None if key.contains(&column.name) => None,
            None => Some(column.clone()),
        });
        Ok(fields.collect())
    }

    fn sink_key(&mut self, sink: &SinkRow) -> Result<KeyEnd, SqlError> {
        match sink.format.key {
            KeyFormatWord::None if self.reader.is_table => {
                return Err(invalid("a table needs keys: choose another KEY_FORMAT than NONE"));
            }
            KeyFormatWord::None => return Ok(KeyEnd::Dropped),
            _ if sink.key.is_empty() => return Ok(KeyEnd::Unchanged),
            _ => (),
        }
        let columns = sink.key.iter().map(|name| Ok((name.clone(), self.column(&Name::exact(name))?.ty)));
        let columns = columns.collect::<Result<Vec<_>, SqlError>>()?;
        let layout = KeyLayout::new(sink.format, columns.clone(), false)?.written_with(sink.key_schema.as_ref());
        if !self.reader.is_table {
            let keys = self.bind_names(&sink.key)?;
            return Ok(KeyEnd::Columns(layout, self.compute(keys)));
        }
        // A tombstone has no columns, so a table's new key comes from its old one.
        let old = self.key.clone().map_or_else(|| KeyLayout::new(RowFormat::default(), columns, false), Ok)?;
        if old.has_format_of(&layout) {
            return Ok(KeyEnd::Unchanged);
        }
        if old.is_windowed
            || old.columns.iter().map(|column| &column.1).ne(layout.columns.iter().map(|column| &column.1))
        {
            return Err(invalid(
                "the key of a table can change only its format: select its key columns, and no windows",
            ));
        }
        self.reader.key = Some(old);
        Ok(KeyEnd::Converted(layout))
    }

    fn bind_names(&mut self, names: &[String]) -> Result<Vec<Bound>, SqlError> {
        names.iter().map(|name| bind(&Expr::column(name, Span::default()), self)).collect()
    }
}

fn check_schemas(sink: &SinkRow) -> Result<(), SqlError> {
    let schemas = sink.format.schema_types().into_iter().zip([&sink.key_schema, &sink.value_schema]);
    for (part, (kind, schema)) in RecordPart::BOTH.into_iter().zip(schemas) {
        if kind.is_some() != schema.is_some() {
            return Err(invalid(format!(
                "the formats avro, protobuf and json_sr need {part}_schema, and no other has it"
            )));
        }
    }
    if sink.key_schema.is_some() && sink.key.is_empty() {
        return Err(invalid("key_schema needs the columns of the key: name them in key"));
    }
    Ok(())
}
