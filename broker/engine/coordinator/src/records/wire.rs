//! How numbers and texts are encoded in records. Readers never trust a declared length.

use bytes::{Buf, BufMut};
use levada_extension::TopicPartition;
use levada_model::{PartitionIndex, TopicId};
use uuid::Uuid;

/// Reads the fields of a key or value in order.
pub(crate) struct Reader<'a>(&'a [u8]);

macro_rules! number {
    ($name:ident, $try_get:ident, $type:ty) => {
        #[inline]
        pub(crate) fn $name(&mut self) -> Result<$type, String> {
            self.0.$try_get().map_err(|_| CUT.to_owned())
        }
    };
}

const CUT: &str = "it is too short";

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Opens `bytes`, which begin with `version`.
    pub(crate) fn open(bytes: &'a [u8], version: u8) -> Result<Self, String> {
        let mut reader = Self(bytes);
        let found = reader.u8()?;
        if found == version { Ok(reader) } else { Err(format!("unknown version {found}")) }
    }

    /// Opens `bytes`, which begin with a version from 1 to `last`. Returns that version.
    pub(crate) fn open_up_to(bytes: &'a [u8], last: u8) -> Result<(Self, u8), String> {
        let version = bytes.first().map_or(last, |version| (*version).clamp(1, last));
        Ok((Self::open(bytes, version)?, version))
    }

    number!(u8, try_get_u8, u8);
    number!(u16, try_get_u16, u16);
    number!(u32, try_get_u32, u32);
    number!(u64, try_get_u64, u64);
    number!(u128, try_get_u128, u128);
    number!(i32, try_get_i32, i32);
    number!(i64, try_get_i64, i64);

    pub(crate) fn bytes(&mut self, len: usize) -> Result<&'a [u8], String> {
        let (bytes, rest) = self.0.split_at_checked(len).ok_or(CUT)?;
        self.0 = rest;
        Ok(bytes)
    }

    /// A text, after its length of 2 bytes.
    pub(crate) fn text(&mut self) -> Result<&'a str, String> {
        let len = self.u16()?;
        std::str::from_utf8(self.bytes(len.into())?).map_err(|error| error.to_string())
    }

    /// A name, after its length of 2 bytes.
    pub(crate) fn name<T, E: ToString>(&mut self, new: impl FnOnce(&str) -> Result<T, E>) -> Result<T, String> {
        new(self.text()?).map_err(|error| error.to_string())
    }

    /// A name, after its length of 2 bytes; none if it is empty.
    pub(crate) fn optional_name<T, E: ToString>(
        &mut self,
        new: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, String> {
        match self.text()? {
            "" => Ok(None),
            text => new(text).map(Some).map_err(|error| error.to_string()),
        }
    }

    #[inline]
    pub(super) fn topic_id(&mut self) -> Result<TopicId, String> {
        Ok(TopicId(Uuid::from_u128(self.u128()?)))
    }

    #[inline]
    pub(crate) fn partition(&mut self) -> Result<TopicPartition, String> {
        Ok(TopicPartition { topic: self.topic_id()?, partition: PartitionIndex(self.u32()?) })
    }

    /// All bytes that were not read.
    pub(crate) fn rest(self) -> &'a [u8] {
        self.0
    }

    /// Checks that nothing follows.
    pub(crate) fn end(self) -> Result<(), String> {
        if self.0.is_empty() { Ok(()) } else { Err(format!("{} bytes follow it", self.0.len())) }
    }
}

/// A text, after its length of 2 bytes.
pub(crate) fn put_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.put_u16(u16::try_from(text.len()).expect("texts of a record are short"));
    bytes.put_slice(text.as_bytes());
}

#[inline]
pub(crate) fn put_partition(bytes: &mut Vec<u8>, partition: TopicPartition) {
    bytes.put_slice(partition.topic.0.as_bytes());
    bytes.put_u32(partition.partition.0);
}
