//! Writes values as a list of pieces for a vectored write, so that large batches are not copied.

use bytes::{BufMut, Bytes, BytesMut};
use levada_model::varint;

use super::{Field, Length, Wire};

/// Smaller bytes are copied: a piece of their own would cost more.
const SHARED_BYTES_MIN: usize = 2 << 10;

/// The written part of a frame.
pub struct Encoder {
    pieces: Vec<Bytes>,
    last: BytesMut,
    version: i16,
    flexible: bool,
    /// Whether the field that is being written may be null.
    pub(super) nullable: bool,
    /// The value for the field `throttle_time_ms`, unless it is 0. Nearly all responses have that field, and no handler
    /// knows its value.
    pub(super) throttle_ms: i32,
}

impl Encoder {
    /// An encoder of messages of this version.
    pub fn new(version: i16, flexible: bool) -> Self {
        Self {
            pieces: Vec::new(),
            last: BytesMut::with_capacity(128),
            version,
            flexible,
            nullable: true,
            throttle_ms: 0,
        }
    }

    /// All that was written, in order.
    pub fn into_pieces(mut self) -> Vec<Bytes> {
        self.end_piece();
        self.pieces
    }

    /// `tags` has the tags of the fields that differ from their defaults.
    pub(crate) fn structure(&mut self, fields: &[Field], values: &[&dyn Wire], tags: &[Option<u32>]) {
        let mut tagged = Vec::new();
        for (field, value) in fields.iter().zip(values) {
            match field.tag {
                _ if !field.versions.contains(&self.version) => {}
                None if self.throttle_ms != 0 && field.name == "throttle_time_ms" => {
                    self.last.put_i32(self.throttle_ms)
                }
                None => self.field(field, *value),
                Some(tag) if tags.contains(&field.tag) => {
                    let mut content = Self::new(self.version, true);
                    content.field(field, *value);
                    tagged.push((tag, content.into_pieces().concat()));
                }
                Some(_) => {}
            }
        }
        if self.flexible {
            self.varint(tagged.len());
            for (tag, content) in tagged {
                self.varint(tag as usize);
                self.varint(content.len());
                self.put(&content);
            }
        }
    }

    fn field(&mut self, field: &Field, value: &dyn Wire) {
        self.nullable = self.version >= field.nullable_from;
        value.encode(self);
    }

    pub(super) fn null(&mut self, length: Option<Length>) {
        self.put(length.map_or(&[0xff], |length| length.null(self.flexible)));
    }

    pub(super) fn length(&mut self, length: Length, count: usize) {
        match length {
            _ if self.flexible => self.varint(count + 1),
            Length::Short => self.last.put_i16(count.try_into().expect("texts are cut")),
            Length::Long => self.last.put_i32(count.try_into().expect("limits keep values below 2 GiB")),
        }
    }

    pub(super) fn put(&mut self, bytes: &[u8]) {
        self.last.extend_from_slice(bytes);
    }

    pub(super) fn put_shared(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            return self.put(bytes);
        }
        self.end_piece();
        self.pieces.push(bytes.clone());
    }

    fn end_piece(&mut self) {
        if !self.last.is_empty() {
            self.pieces.push(self.last.split().freeze());
        }
    }

    fn varint(&mut self, number: usize) {
        varint::put(&mut self.last, number as u64);
    }
}
