//! Reads the values of a frame. Memory grows only with the values that were read, never by a declared length.

use bytes::{Buf, BytesMut};
use levada_model::limits::KAFKA_ELEMENTS_MAX;
use thiserror::Error;

use super::{Field, Length, Wire};

/// Why bytes are not a message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid {field}: {fault}")]
pub struct DecodeError {
    field: &'static str,
    fault: Fault,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum Fault {
    #[error("it needs at least {needed} bytes, but the frame has only {left} more")]
    TooShort { needed: usize, left: usize },
    #[error("it must not be null in this version")]
    Null,
    #[error("a variable-length number has more than 32 bits")]
    Varint,
    #[error("expected a UTF-8 string of at most 32767 bytes")]
    Text,
    #[error("the arrays of one message may have at most {KAFKA_ELEMENTS_MAX} elements together")]
    TooManyElements,
}

/// The unread part of a frame.
pub struct Decoder {
    rest: BytesMut,
    version: i16,
    flexible: bool,
    /// The field that is being read.
    field: &'static str,
    nullable: bool,
    elements: usize,
}

impl Decoder {
    /// A decoder of messages of this version.
    pub fn new(bytes: BytesMut, version: i16, flexible: bool) -> Self {
        Self { rest: bytes, version, flexible, field: "header", nullable: true, elements: 0 }
    }

    /// Reads the next value.
    ///
    /// # Errors
    /// If the bytes are not such a value.
    pub fn read<T: Wire + Default>(&mut self) -> Result<T, DecodeError> {
        let mut value = T::default();
        value.decode(self)?;
        Ok(value)
    }

    /// The bytes that were not read.
    pub fn into_rest(self) -> BytesMut {
        self.rest
    }

    /// The elements of all arrays that were read.
    pub(crate) fn elements(&self) -> usize {
        self.elements
    }

    pub(crate) fn structure(&mut self, fields: &[Field], values: &mut [&mut dyn Wire]) -> Result<(), DecodeError> {
        for (field, value) in fields.iter().zip(&mut *values) {
            if field.tag.is_none() && field.versions.contains(&self.version) {
                self.field(field, *value)?;
            }
        }
        if !self.flexible {
            return Ok(());
        }
        self.field = "tagged field";
        for _ in 0..self.varint()? {
            let tag = Some(self.varint()?);
            let size = self.varint()?;
            let content = self.take(size as usize)?;
            let known = fields.iter().position(|field| field.tag == tag && field.versions.contains(&self.version));
            if let Some(at) = known {
                let rest = std::mem::replace(&mut self.rest, content);
                self.field(&fields[at], values[at])?;
                self.rest = rest;
            }
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, value: &mut dyn Wire) -> Result<(), DecodeError> {
        (self.field, self.nullable) = (field.name, self.version >= field.nullable_from);
        value.decode(self)
    }

    /// Reads a null, if one comes next and the field allows it.
    pub(super) fn null(&mut self, length: Option<Length>) -> Result<bool, DecodeError> {
        if !self.nullable {
            return Ok(false);
        }
        let Some(length) = length else { return Ok(self.read::<i8>()? < 0) };
        let null = length.null(self.flexible);
        let found = self.rest.starts_with(null);
        if found {
            self.rest.advance(null.len());
        }
        Ok(found)
    }

    /// Reads the length of an array, and counts its elements.
    pub(super) fn array_length(&mut self) -> Result<usize, DecodeError> {
        let count = self.length(Length::Long)?;
        self.require(count)?;
        self.elements += count;
        if self.elements > KAFKA_ELEMENTS_MAX { Err(self.error(Fault::TooManyElements)) } else { Ok(count) }
    }

    /// Reads a length and this many bytes, which share the memory of the frame.
    pub(super) fn bytes(&mut self, length: Length) -> Result<BytesMut, DecodeError> {
        let count = self.length(length)?;
        self.take(count)
    }

    pub(super) fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.require(N)?;
        let mut bytes = [0; N];
        self.rest.copy_to_slice(&mut bytes);
        Ok(bytes)
    }

    pub(super) fn error(&self, fault: Fault) -> DecodeError {
        DecodeError { field: self.field, fault }
    }

    fn length(&mut self, length: Length) -> Result<usize, DecodeError> {
        let count = match length {
            _ if self.flexible => i64::from(self.varint()?) - 1,
            Length::Short => self.read::<i16>()?.into(),
            Length::Long => self.read::<i32>()?.into(),
        };
        usize::try_from(count).map_err(|_| self.error(Fault::Null))
    }

    fn varint(&mut self) -> Result<u32, DecodeError> {
        let mut number = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u32::try_from(number).map_err(|_| self.error(Fault::Varint));
            }
        }
        Err(self.error(Fault::Varint))
    }

    fn take(&mut self, count: usize) -> Result<BytesMut, DecodeError> {
        self.require(count)?;
        Ok(self.rest.split_to(count))
    }

    fn require(&self, needed: usize) -> Result<(), DecodeError> {
        let left = self.rest.len();
        if needed > left { Err(self.error(Fault::TooShort { needed, left })) } else { Ok(()) }
    }
}
