//! The part of Avro that manifests need: container files with one block, longs and bytes.
//!
//! It reads only what it has written. The files have fixed schemas, so the callers write and read their fields in
//! order.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use levada_model::varint;

const MAGIC: &[u8] = b"Obj\x01";
/// The marker that ends the header and each block. Readers search it only to split a file with several blocks.
const SYNC_MARKER: &[u8; 16] = b"levada-avro-sync";
/// The entry of the header with the number of the [`Layout`].
const LAYOUT: &str = "levada.layout";
/// Far above any manifest or list.
const BLOCK_BYTES_MAX: u64 = 256 << 20;

/// The set of fields that the records of a file have. A release reads only the layouts that it knows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The layout of manifest lists, and of the manifests of the first release with tables.
    WithoutColumnSizes,
    /// A manifest also has `column_sizes`, which the specification makes optional and pyiceberg's `inspect.entries()`
    /// needs.
    WithColumnSizes,
}

/// Writes values. An int is written as a long, and a string as bytes.
#[derive(Default)]
pub(crate) struct Encoder(Vec<u8>);

/// Reads values. Each call returns none if the bytes end.
pub(crate) struct Decoder<'a>(&'a [u8]);

impl Layout {
    fn number(self) -> &'static str {
        ["1", "2"][self as usize]
    }
}

impl Encoder {
    pub(crate) fn long(&mut self, value: i64) -> &mut Self {
        varint::put_signed(&mut self.0, value);
        self
    }

    pub(crate) fn count(&mut self, value: u64) -> &mut Self {
        self.long(value.cast_signed())
    }

    pub(crate) fn bytes(&mut self, value: &[u8]) -> &mut Self {
        self.count(value.len() as u64).0.extend_from_slice(value);
        self
    }

    /// Selects the second type of `["null", TYPE]`. Its value follows.
    pub(crate) fn some(&mut self) -> &mut Self {
        self.long(1)
    }

    /// The file with these records.
    pub(crate) fn into_file(self, records: usize, layout: Layout, schema: &str, header: &[(&str, &str)]) -> Vec<u8> {
        let own = [("avro.schema", schema), ("avro.codec", "deflate"), (LAYOUT, layout.number())];
        let mut file = Self(MAGIC.to_vec());
        file.count((own.len() + header.len()) as u64);
        for (key, value) in own.iter().chain(header) {
            file.bytes(key.as_bytes()).bytes(value.as_bytes());
        }
        file.long(0).0.extend(SYNC_MARKER);
        let mut block = DeflateEncoder::new(Vec::new(), Compression::fast());
        let block = block.write_all(&self.0).and_then(|()| block.finish()).expect("it writes to memory");
        file.count(records as u64).bytes(&block).0.extend(SYNC_MARKER);
        file.0
    }
}

impl<'a> Decoder<'a> {
    /// The records of a file. None if it is not one of ours.
    pub(crate) fn read_file<T>(file: &[u8], record: fn(&mut Decoder<'_>, Layout) -> Option<T>) -> Option<Vec<T>> {
        let (layout, records, block) = Decoder(file.strip_prefix(MAGIC)?).read_block()?;
        let mut block = Decoder(&block);
        (0..records).map(|_| record(&mut block, layout)).collect()
    }

    pub(crate) fn long(&mut self) -> Option<i64> {
        varint::take(&mut self.0).ok().map(varint::signed)
    }

    pub(crate) fn count(&mut self) -> Option<u64> {
        self.long()?.try_into().ok()
    }

    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.long()?).ok()?;
        self.0.split_off(..length)
    }

    pub(crate) fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.bytes()?).ok()
    }

    /// Skips this number of longs.
    pub(crate) fn skip(&mut self, longs: usize) -> Option<&mut Self> {
        (0..longs).all(|_| self.long().is_some()).then_some(self)
    }

    fn read_block(mut self) -> Option<(Layout, u64, Vec<u8>)> {
        let mut layout = None;
        for _ in 0..self.count()? {
            if let (LAYOUT, number) = (self.text()?, self.text()?) {
                layout = [Layout::WithoutColumnSizes, Layout::WithColumnSizes]
                    .into_iter()
                    .find(|known| known.number() == number);
            }
        }
        self.0 = self.skip(1)?.0.strip_prefix(SYNC_MARKER)?;
        let records = self.count()?;
        let mut block = Vec::new();
        DeflateDecoder::new(self.bytes()?).take(BLOCK_BYTES_MAX).read_to_end(&mut block).ok()?;
        Some((layout?, records, block))
    }
}
