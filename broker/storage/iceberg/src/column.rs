//! The values of one column of a row group, in memory, and their way to and from Parquet.

use bytes::Bytes;
use levada_model::cancellation_point;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::{ParquetError, Result};

/// The rows of one call of the library. Other threads can get the core between two calls.
const STEP_ROWS: usize = 256;

/// A value in a column.
#[derive(Clone, Copy)]
pub(crate) enum Cell<'a> {
    Null,
    Boolean(bool),
    /// An int, a long, a time in microseconds, or the digits of a short decimal.
    Integer(i64),
    Double(f64),
    Bytes(&'a [u8]),
}

/// All types have the same form, so that only the calls of the library are generic.
#[derive(Default)]
pub(crate) struct Column {
    /// Parquet's definition level of each row: 1 for a value, and 0 for null.
    levels: Vec<i16>,
    /// For each row that is not null: its number, the bits of its double, or its end in `bytes`.
    numbers: Vec<i64>,
    bytes: Vec<u8>,
}

impl Column {
    pub(crate) fn push(&mut self, cell: Cell<'_>) {
        self.numbers.push(match cell {
            Cell::Null => return self.levels.push(0),
            Cell::Boolean(value) => value.into(),
            Cell::Integer(value) => value,
            Cell::Double(value) => value.to_bits().cast_signed(),
            Cell::Bytes(value) => {
                self.bytes.extend_from_slice(value);
                self.bytes.len() as i64
            }
        });
        self.levels.push(1);
    }

    /// Adds nulls until the column has `rows` rows.
    pub(crate) fn fill_up(&mut self, rows: usize) {
        self.levels.resize(rows, 0);
    }

    pub(crate) fn rows(&self) -> usize {
        self.levels.len()
    }

    pub(crate) fn size_bytes(&self) -> usize {
        size_of_val(&self.levels[..]) + size_of_val(&self.numbers[..]) + self.bytes.len()
    }

    pub(crate) fn write(self, writer: &mut ColumnWriter<'_>) -> Result<()> {
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => self.write_as(writer, |number| number == 1),
            ColumnWriter::Int32ColumnWriter(writer) => self.write_as(writer, |number| number as i32),
            ColumnWriter::Int64ColumnWriter(writer) => self.write_as(writer, |number| number),
            ColumnWriter::DoubleColumnWriter(writer) => {
                self.write_as(writer, |bits| f64::from_bits(bits.cast_unsigned()))
            }
            ColumnWriter::ByteArrayColumnWriter(writer) => self.write_bytes(writer),
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => self.write_bytes(writer),
            _ => Err(unknown_type()),
        }
    }

    /// Adds all rows of a column of a row group.
    pub(crate) fn read(&mut self, reader: ColumnReader) -> Result<()> {
        match reader {
            ColumnReader::BoolColumnReader(reader) => self.read_as(reader, |value| Cell::Boolean(*value)),
            ColumnReader::Int32ColumnReader(reader) => self.read_as(reader, |value| Cell::Integer((*value).into())),
            ColumnReader::Int64ColumnReader(reader) => self.read_as(reader, |value| Cell::Integer(*value)),
            ColumnReader::DoubleColumnReader(reader) => self.read_as(reader, |value| Cell::Double(*value)),
            ColumnReader::ByteArrayColumnReader(reader) => self.read_as(reader, |value| Cell::Bytes(value.data())),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => {
                self.read_as(reader, |value| Cell::Bytes(value.data()))
            }
            _ => Err(unknown_type()),
        }
    }

    fn write_bytes<T: DataType<T: From<ByteArray>>>(mut self, writer: &mut ColumnWriterImpl<'_, T>) -> Result<()> {
        let bytes = Bytes::from(std::mem::take(&mut self.bytes));
        let mut start = 0;
        self.write_as(writer, |end| {
            ByteArray::from(bytes.slice(std::mem::replace(&mut start, end as usize)..end as usize)).into()
        })
    }

    fn write_as<T: DataType>(
        &self,
        writer: &mut ColumnWriterImpl<'_, T>,
        mut value: impl FnMut(i64) -> T::T,
    ) -> Result<()> {
        let mut numbers = self.numbers.iter();
        let mut values = Vec::with_capacity(STEP_ROWS);
        for levels in self.levels.chunks(STEP_ROWS) {
            cancellation_point();
            let count = levels.iter().filter(|level| **level == 1).count();
            values.clear();
            values.extend(numbers.by_ref().take(count).map(|number| value(*number)));
            writer.write_batch(&values, Some(levels), None)?;
        }
        Ok(())
    }

    fn read_as<T: DataType>(&mut self, mut reader: ColumnReaderImpl<T>, cell: fn(&T::T) -> Cell<'_>) -> Result<()> {
        let mut levels = Vec::new();
        let mut values = Vec::new();
        while let (rows @ 1.., _, _) = reader.read_records(STEP_ROWS, Some(&mut levels), None, &mut values)? {
            cancellation_point();
            // A required column has no levels.
            levels.resize(rows, 1);
            let mut present = values.iter();
            for level in levels.drain(..) {
                self.push(if level == 1 { present.next().map_or(Cell::Null, cell) } else { Cell::Null });
            }
            values.clear();
        }
        Ok(())
    }
}

fn unknown_type() -> ParquetError {
    ParquetError::General("a column has a type that tables do not use".to_owned())
}
