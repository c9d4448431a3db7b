//! Parquet files: columns become row groups, and the columns of small files are copied into one.
//!
//! Not here: how a record becomes a row (`writer`).

use bytes::Bytes;
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{FileReader, RowGroupReader, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use parquet::record::Field;
use serde_json::{Map, Value};

use crate::TableError;
use crate::column::Column;
use crate::paths::FileKind;
use crate::schema::{OFFSET_ID, Schema, VALUE_ID};

/// The size of a row group in memory.
const ROW_GROUP_BYTES: usize = 16 << 20;
/// The size of a page and of a dictionary. No other thread gets the core while a page is compressed.
const PAGE_BYTES: usize = 256 << 10;
const FILE_BYTES_MAX: usize = 64 << 20;
/// A file with a full row group gets all its room at once. Room that stays unused takes no memory, but each step of
/// growing leaves a copy that the allocator keeps for seconds. A file ends after the row group that fills it, and a
/// large record can make that group larger than the others.
const LARGE_FILE_CAPACITY_BYTES: usize = FILE_BYTES_MAX + 2 * ROW_GROUP_BYTES;
/// Ends a file of records that compress very well. Each row group stays in memory as a part of the footer.
const ROW_GROUPS_MAX: usize = 128;
/// The order of a column's statistics in the footer, in Thrift's compact form.
const TYPE_ORDER: [u8; 3] = [0x1c, 0, 0];
const IEEE_754_TOTAL_ORDER: [u8; 3] = [0x2c, 0, 0];
/// What follows the orders of the columns: the end of the footer, its length, and `PAR1`.
const TRAILER_BYTES: usize = 9;

/// A Parquet file in memory.
pub(crate) struct FileBuilder {
    /// The open row group, in the order of the schema. All have the same number of rows.
    pub(crate) columns: Vec<Column>,
    field_ids: Vec<i32>,
    file: SerializedFileWriter<Vec<u8>>,
}

impl FileBuilder {
    pub(crate) fn new(schema: &Schema) -> Self {
        // Only encodings of Parquet's version 1: the vectorised reader of older releases of Spark has no others.
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_data_page_size_limit(PAGE_BYTES)
            .set_dictionary_page_size_limit(PAGE_BYTES)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true);
        for field in schema.fields.iter().filter(|field| [OFFSET_ID, VALUE_ID].contains(&field.id)) {
            properties = properties.set_column_dictionary_enabled(field.name.as_str().into(), false);
        }
        let columns = schema.to_parquet().expect("Parquet has each type of a field");
        let file =
            SerializedFileWriter::new(Vec::new(), columns, properties.build().into()).expect("it writes to memory");
        let field_ids: Vec<_> = schema.fields.iter().map(|field| field.id).collect();
        Self { columns: field_ids.iter().map(|_| Column::default()).collect(), field_ids, file }
    }

    /// Ends the row group if it is full. Call this after adding rows.
    pub(crate) fn end_full_row_group(&mut self) -> Result<()> {
        if self.open_bytes() < ROW_GROUP_BYTES {
            return Ok(());
        }
        let file = self.file.inner_mut();
        file.reserve_exact(LARGE_FILE_CAPACITY_BYTES.saturating_sub(file.len()));
        self.end_row_group()
    }

    /// Adds the rows of a file. Columns match by field id, and those that the file lacks are null.
    ///
    /// The values are encoded again. Copying the encoded chunks would keep the tiny row groups, which is what slows
    /// readers.
    pub(crate) fn copy(&mut self, path: &str, content: Bytes) -> Result<(), TableError> {
        let file = open(path, content)?;
        for index in 0..file.num_row_groups() {
            let copied = file.get_row_group(index).and_then(|group| self.copy_row_group(&*group));
            copied.map_err(|error| TableError::damaged(path, error))?;
            self.end_full_row_group()?;
        }
        Ok(())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.file.bytes_written() + self.open_bytes()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.file.bytes_written() >= FILE_BYTES_MAX || self.file.flushed_row_groups().len() >= ROW_GROUPS_MAX
    }

    pub(crate) fn finish(mut self) -> Result<Vec<u8>> {
        if self.columns[0].rows() > 0 {
            self.end_row_group()?;
        }
        let mut file = self.file.into_inner()?;
        set_type_order(&mut file, self.columns.len())?;
        Ok(file)
    }

    fn open_bytes(&self) -> usize {
        self.columns.iter().map(Column::size_bytes).sum()
    }

    fn copy_row_group(&mut self, group: &dyn RowGroupReader) -> Result<()> {
        let rows = self.columns[0].rows() + usize::try_from(group.metadata().num_rows())?;
        let ids: Vec<_> =
            group.metadata().columns().iter().map(|chunk| chunk.column_descr().get_basic_info().id()).collect();
        for (column, id) in self.columns.iter_mut().zip(&self.field_ids) {
            if let Some(index) = ids.iter().position(|stored| stored == id) {
                column.read(group.get_column_reader(index)?)?;
            }
            column.fill_up(rows);
        }
        Ok(())
    }

    fn end_row_group(&mut self) -> Result<()> {
        let mut group = self.file.next_row_group()?;
        for column in &mut self.columns {
            let mut writer = group.next_column()?.expect("the file has the same columns");
            std::mem::take(column).write(writer.untyped())?;
            writer.close()?;
        }
        group.close().map(drop)
    }
}

/// The rows of a data file, to check it without an engine. Bytes are given as lossy text, times in microseconds, dates
/// in days, and decimals, NaN and the infinities as text.
///
/// # Errors
/// If the file is damaged.
pub fn read_rows(path: &str, content: Bytes) -> Result<Vec<Map<String, Value>>, TableError> {
    let file = open(path, content)?;
    let mut rows = Vec::new();
    for row in file.get_row_iter(None).map_err(|error| TableError::damaged(path, error))? {
        let columns = row.map_err(|error| TableError::damaged(path, error))?.into_columns();
        rows.push(columns.into_iter().map(|(name, field)| (name, to_json(field))).collect());
    }
    Ok(rows)
}

fn to_json(field: Field) -> Value {
    match field {
        Field::Null => Value::Null,
        Field::Bool(value) => value.into(),
        Field::Int(value) | Field::Date(value) => value.into(),
        Field::Long(value) | Field::TimestampMicros(value) => value.into(),
        Field::Double(value) if value.is_finite() => value.into(),
        Field::Double(value) => value.to_string().into(),
        Field::Str(value) => value.into(),
        Field::Bytes(value) => String::from_utf8_lossy(value.data()).into(),
        other => other.to_string().into(),
    }
}

/// The library gives each double a new order, and has no option for that. Polars up to 1.42 and DataFusion 50 then
/// reject the whole file. The two orders differ in NaN and in the sign of zero. Readers of `TYPE_ORDER` ignore both in
/// the statistics.
fn set_type_order(file: &mut [u8], columns: usize) -> Result<()> {
    let footer_end = file.len() - TRAILER_BYTES;
    for order in file[..footer_end].as_rchunks_mut().1.iter_mut().rev().take(columns) {
        if ![TYPE_ORDER, IEEE_754_TOTAL_ORDER].contains(order) {
            return Err(ParquetError::General("its footer does not end with the orders of its columns".to_owned()));
        }
        *order = TYPE_ORDER;
    }
    Ok(())
}

fn open(path: &str, content: Bytes) -> Result<SerializedFileReader<Bytes>, TableError> {
    FileKind::Data.check(path, &content)?;
    SerializedFileReader::new(content).map_err(|error| TableError::damaged(path, error))
}
