//! The wire format of numbers, texts, bytes, arrays and null.

use bytes::{Bytes, BytesMut};
use uuid::Uuid;

use super::decoder::Fault;
use super::{DecodeError, Decoder, Encoder, Length, Wire};
use crate::error_code::ErrorCode;

/// Longest text in any version.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// The record batches of one partition in a response, in pieces that are not copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records(pub Vec<Bytes>);

/// A number with a fraction. Two are equal if their bits are, so that every message equals its copy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Float(pub f64);

impl PartialEq for Float {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Length {
    /// The bytes of null, which is the length -1.
    pub(super) fn null(self, flexible: bool) -> &'static [u8] {
        match self {
            _ if flexible => &[0],
            Self::Short => &[0xff; 2],
            Self::Long => &[0xff; 4],
        }
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Wire for $type {
            fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
                *self = Self::from_be_bytes(input.fixed()?);
                Ok(())
            }

            fn encode(&self, output: &mut Encoder) {
                output.put(&self.to_be_bytes());
            }

            #[cfg(feature = "testing")]
            fn fill(&mut self, sample: &mut super::Sample) {
                *self = sample.number().cast_signed().into();
            }
        }
    )*};
}

integers!(i8, i16, i32, i64);

impl Wire for Float {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        self.0 = f64::from_be_bytes(input.fixed()?);
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        output.put(&self.0.to_be_bytes());
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        self.0 = sample.number().into();
    }
}

impl Wire for bool {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        *self = input.fixed()? != [0];
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        output.put(&[u8::from(*self)]);
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        *self = sample.number() % 2 == 1;
    }
}

impl Wire for ErrorCode {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        self.0 = input.read()?;
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        self.0.encode(output);
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        self.0 = sample.value();
    }
}

impl Wire for Uuid {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        *self = Self::from_bytes(input.fixed()?);
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        output.put(self.as_bytes());
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        *self = Self::from_u128(sample.number().into());
    }
}

impl Wire for String {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        let bytes = input.bytes(Length::Short)?;
        let text = str::from_utf8(&bytes).ok().filter(|text| text.len() <= TEXT_BYTES_MAX);
        text.ok_or_else(|| input.error(Fault::Text))?.clone_into(self);
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        // Only an error message that quotes a long text of the request can be too long.
        let text = &self[..self.floor_char_boundary(TEXT_BYTES_MAX)];
        output.length(Length::Short, text.len());
        output.put(text.as_bytes());
    }

    fn length() -> Option<Length> {
        Some(Length::Short)
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        *self = format!("t{}", sample.number());
    }
}

/// Decoded bytes are a copy: a group stores them, and must not keep the whole frame.
impl Wire for Bytes {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        *self = Self::copy_from_slice(&input.bytes(Length::Long)?);
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        output.length(Length::Long, self.len());
        output.put_shared(self);
    }

    fn length() -> Option<Length> {
        Some(Length::Long)
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        *self = sample.value::<String>().into();
    }
}

/// Produced batches stay in the memory of their frame.
impl Wire for BytesMut {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        *self = input.bytes(Length::Long)?;
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        output.length(Length::Long, self.len());
        output.put(self);
    }

    fn length() -> Option<Length> {
        Some(Length::Long)
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        *self = sample.value::<Bytes>().into();
    }
}

impl Wire for Records {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        self.0 = vec![input.bytes(Length::Long)?.freeze()];
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        output.length(Length::Long, self.0.iter().map(Bytes::len).sum());
        self.0.iter().for_each(|piece| output.put_shared(piece));
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        self.0 = vec![sample.value()];
    }
}

impl<T: Wire + Default> Wire for Vec<T> {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        for _ in 0..input.array_length()? {
            self.push(input.read()?);
        }
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        output.length(Length::Long, self.len());
        for element in self {
            element.encode(output);
        }
    }

    fn length() -> Option<Length> {
        Some(Length::Long)
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        *self = vec![sample.value(), sample.value()];
    }
}

/// In a version without null, `None` is written as the empty value.
impl<T: Wire + Default> Wire for Option<T> {
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError> {
        *self = if input.null(T::length())? { None } else { Some(input.read()?) };
        Ok(())
    }

    fn encode(&self, output: &mut Encoder) {
        match self {
            None if output.nullable => output.null(T::length()),
            None => T::default().encode(output),
            Some(value) => {
                if output.nullable && T::length().is_none() {
                    output.put(&[1]);
                }
                value.encode(output);
            }
        }
    }

    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut super::Sample) {
        *self = Some(sample.value());
    }
}
