//! The bytes of the keys and values in a page. Only the process that wrote a page reads it, so they have no versions.

use bytes::BufMut;
use levada_extension::TopicPartition;
use levada_model::{Offset, ProducerId, Tick};

use crate::records::wire::{Reader, put_partition};
use crate::records::{RunRecord, RunState};

/// A key or a value of a [`PagedMap`](super::PagedMap).
pub(in crate::queue) trait PageEntry: Sized {
    fn write(&self, bytes: &mut Vec<u8>);

    fn read(reader: &mut Reader<'_>) -> Result<Self, String>;

    /// The memory that a value owns, besides its own size.
    fn heap_bytes(&self) -> usize {
        0
    }
}

macro_rules! number {
    ($type:ty, $put:ident, $get:ident $(, $field:tt)?) => {
        impl PageEntry for $type {
            #[inline]
            fn write(&self, bytes: &mut Vec<u8>) {
                bytes.$put((*self)$(.$field)?);
            }

            #[inline]
            fn read(reader: &mut Reader<'_>) -> Result<Self, String> {
                reader.$get()$(.map(|number| Self { $field: number }))?
            }
        }
    };
}

number!(u16, put_u16, u16);
number!(u32, put_u32, u32);
number!(u64, put_u64, u64);
number!(Offset, put_u64, u64, 0);
number!(Tick, put_u64, u64, 0);
number!(ProducerId, put_i64, i64, 0);

impl PageEntry for () {
    #[inline]
    fn write(&self, _: &mut Vec<u8>) {}

    #[inline]
    fn read(_: &mut Reader<'_>) -> Result<Self, String> {
        Ok(())
    }
}

impl PageEntry for TopicPartition {
    #[inline]
    fn write(&self, bytes: &mut Vec<u8>) {
        put_partition(bytes, *self);
    }

    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, String> {
        reader.partition()
    }
}

impl<T: PageEntry> PageEntry for Option<T> {
    #[inline]
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(self.is_some().into());
        if let Some(value) = self {
            value.write(bytes);
        }
    }

    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, String> {
        if reader.u8()? == 0 { Ok(None) } else { T::read(reader).map(Some) }
    }
}

impl<A: PageEntry, B: PageEntry> PageEntry for (A, B) {
    #[inline]
    fn write(&self, bytes: &mut Vec<u8>) {
        self.0.write(bytes);
        self.1.write(bytes);
    }

    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, String> {
        Ok((A::read(reader)?, B::read(reader)?))
    }
}

impl<A: PageEntry, B: PageEntry, C: PageEntry> PageEntry for (A, B, C) {
    #[inline]
    fn write(&self, bytes: &mut Vec<u8>) {
        self.0.write(bytes);
        self.1.write(bytes);
        self.2.write(bytes);
    }

    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, String> {
        Ok((A::read(reader)?, B::read(reader)?, C::read(reader)?))
    }
}

impl PageEntry for RunRecord {
    #[inline]
    fn write(&self, bytes: &mut Vec<u8>) {
        self.append_to(bytes);
    }

    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, String> {
        Self::read_from(reader)
    }

    fn heap_bytes(&self) -> usize {
        let reason_bytes = if let RunState::Dead { reason } = &self.state { reason.len() } else { 0 };
        reason_bytes + size_of_val(&*self.keys)
    }
}
