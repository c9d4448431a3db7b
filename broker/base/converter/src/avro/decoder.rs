//! Turns Avro's binary encoding into JSON text, in one pass.
//!
//! Every value adds to the text, also one that has no bytes. So the limit of the text bounds the work.

use levada_model::limits::{DECODED_BYTES_MAX, JSON_DEPTH_MAX};
use levada_model::{cancellation_point, json};

use super::Avro;
use super::types::{Decimal, Record, Type, TypeId};
use crate::error::Mismatch;
use crate::scalars::{
    close_list, read_zigzag, take, take_array, write_base64, write_decimal, write_float, write_number, write_utf8,
};
use crate::time::Time;

struct Decoder<'a> {
    types: &'a [Type],
    /// The unread bytes.
    bytes: &'a [u8],
    out: &'a mut Vec<u8>,
    /// The length that `out` may reach.
    end: usize,
}

pub(crate) fn decode(schema: &Avro, payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
    let mut decoder = Decoder { types: &schema.types, bytes: payload, end: out.len() + DECODED_BYTES_MAX, out };
    decoder.value(schema.root, 0)?;
    match decoder.bytes.len() {
        0 => Ok(()),
        1 => Err(Mismatch::corrupt("1 byte remains after the value")),
        count => Err(Mismatch::corrupt(format_args!("{count} bytes remain after the value"))),
    }
}

/// Whether the whole value has the type `bytes`, also as a decimal.
pub(crate) fn is_bytes(schema: &Avro) -> bool {
    matches!(schema.types[schema.root], Type::Bytes(_))
}

/// Takes one value from the start of the bytes, and returns its bytes. `buffer` gets its JSON.
pub(super) fn take_value<'a>(
    types: &[Type],
    id: TypeId,
    bytes: &mut &'a [u8],
    buffer: &mut Vec<u8>,
) -> Result<&'a [u8], Mismatch> {
    buffer.clear();
    let mut decoder = Decoder { types, bytes, end: DECODED_BYTES_MAX, out: buffer };
    decoder.value(id, 0)?;
    let length = bytes.len() - decoder.bytes.len();
    take(bytes, length)
}

/// The depth within an array or an object.
#[inline]
pub(super) fn deeper(depth: usize) -> Result<usize, Mismatch> {
    if depth < JSON_DEPTH_MAX { Ok(depth + 1) } else { Err(Mismatch::too_deep()) }
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), Mismatch> {
        match &self.types[id] {
            Type::Null => self.out.extend_from_slice(b"null"),
            Type::Boolean => match take_array(&mut self.bytes)? {
                [0] => self.out.extend_from_slice(b"false"),
                [1] => self.out.extend_from_slice(b"true"),
                [byte] => return Err(Mismatch::corrupt(format_args!("a boolean is {byte}, not 0 or 1"))),
            },
            Type::Int(time) => {
                let number = read_zigzag(&mut self.bytes)?;
                if i32::try_from(number).is_err() {
                    return Err(Mismatch::corrupt(format_args!("the int {number} has more than 32 bits")));
                }
                self.write_integer(number, *time);
            }
            Type::Long(time) => read_zigzag(&mut self.bytes).map(|number| self.write_integer(number, *time))?,
            Type::Float => write_float(f32::from_le_bytes(take_array(&mut self.bytes)?), self.out),
            Type::Double => write_float(f64::from_le_bytes(take_array(&mut self.bytes)?), self.out),
            Type::Bytes(decimal) => self.take_sized().and_then(|bytes| self.write_bytes(bytes, *decimal))?,
            Type::String => write_utf8(self.take_sized()?, self.out)?,
            Type::Fixed(fixed) => {
                let bytes = take(&mut self.bytes, fixed.size)?;
                self.write_bytes(bytes, fixed.decimal)?;
            }
            Type::Enum(symbols) => json::write_string(self.choose(&symbols.symbols, "symbol")?, self.out),
            Type::Record(record) => self.record(record, deeper(depth)?)?,
            Type::Array(items) => self.array(*items, deeper(depth)?)?,
            Type::Map(values) => self.map(*values, deeper(depth)?)?,
            Type::Union(union) => {
                let branch = *self.choose(&union.branches, "branch")?;
                return self.value(branch, depth);
            }
        }
        self.check_space(0)
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<(), Mismatch> {
        cancellation_point();
        self.out.push(b'{');
        for field in &record.fields {
            self.out.extend_from_slice(&field.prefix);
            self.value(field.type_id, depth).map_err(|mismatch| mismatch.within(&field.name))?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn array(&mut self, items: TypeId, depth: usize) -> Result<(), Mismatch> {
        self.out.push(b'[');
        let mut index = 0;
        while let count @ 1.. = self.take_block()? {
            for _ in 0..count {
                cancellation_point();
                self.value(items, depth).map_err(|mismatch| mismatch.within(index))?;
                self.out.push(b',');
                index += 1;
            }
        }
        close_list(b']', self.out);
        Ok(())
    }

    fn map(&mut self, values: TypeId, depth: usize) -> Result<(), Mismatch> {
        self.out.push(b'{');
        while let count @ 1.. = self.take_block()? {
            for _ in 0..count {
                cancellation_point();
                let key = self.take_sized()?;
                write_utf8(key, self.out)?;
                self.out.push(b':');
                self.value(values, depth).map_err(|mismatch| mismatch.within(String::from_utf8_lossy(key)))?;
                self.out.push(b',');
            }
        }
        close_list(b'}', self.out);
        Ok(())
    }

    /// Takes the start of a block of an array or a map, and returns the number of its items.
    fn take_block(&mut self) -> Result<usize, Mismatch> {
        let count = read_zigzag(&mut self.bytes)?;
        if count < 0 {
            // The size in bytes, for readers that skip the block.
            read_zigzag(&mut self.bytes)?;
        }
        match usize::try_from(count.unsigned_abs()) {
            // Each item has at least a digit and a comma.
            Ok(count @ ..=DECODED_BYTES_MAX) => self.check_space(2 * count).map(|()| count),
            _ => Err(Mismatch::corrupt(format_args!("an array or a map declares {} items", count.unsigned_abs()))),
        }
    }

    /// Reads a length, and then that many bytes.
    #[inline]
    fn take_sized(&mut self) -> Result<&'a [u8], Mismatch> {
        let length = read_zigzag(&mut self.bytes)?;
        let length = usize::try_from(length).map_err(|_| Mismatch::corrupt(format_args!("a length is {length}")))?;
        let bytes = take(&mut self.bytes, length)?;
        self.check_space(length).map(|()| bytes)
    }

    /// Takes an index, and returns the symbol or the branch.
    #[inline]
    fn choose<T>(&mut self, all: &'a [T], noun: &str) -> Result<&'a T, Mismatch> {
        let index = read_zigzag(&mut self.bytes)?;
        let chosen = usize::try_from(index).ok().and_then(|index| all.get(index));
        chosen.ok_or_else(|| Mismatch::corrupt(format_args!("no {noun} has the index {index}")))
    }

    #[inline]
    fn write_integer(&mut self, number: i64, time: Option<Time>) {
        match time {
            Some(time) => time.write(number, self.out),
            None => write_number(number, self.out),
        }
    }

    fn write_bytes(&mut self, bytes: &[u8], decimal: Option<Decimal>) -> Result<(), Mismatch> {
        match decimal {
            Some(decimal) => write_decimal(bytes, decimal.scale as i32, self.out),
            None => self.check_space(bytes.len()).map(|()| write_base64(bytes, self.out)),
        }
    }

    /// Checks that the output may grow by `bytes`.
    #[inline]
    fn check_space(&self, bytes: usize) -> Result<(), Mismatch> {
        if self.out.len() + bytes <= self.end { Ok(()) } else { Err(Mismatch::too_large()) }
    }
}
