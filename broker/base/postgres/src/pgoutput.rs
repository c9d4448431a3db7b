//! The messages of `pgoutput`, version 1, with values as text.

use levada_model::Timestamp;

use crate::frames::DROPPED_CELL;
use crate::{Lsn, PostgresError};

/// PostgreSQL counts its times from 2000-01-01.
const EPOCH_MS: i64 = 946_684_800_000;

/// A message of the stream. Only committed transactions appear, in the order of their commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// The start of a transaction.
    Begin {
        /// The start of its commit record.
        commit: Lsn,
        /// When it committed, by the clock of the database.
        time: Timestamp,
        xid: u32,
    },
    /// The end of a transaction.
    Commit {
        /// The position after it.
        end: Lsn,
    },
    /// The columns of a table. They come before its first change, and again when they may have changed.
    Relation(Relation),
    Insert {
        table: u32,
        new: Tuple<'a>,
    },
    Update {
        table: u32,
        /// The earlier key, if it has changed or is large. With `REPLICA IDENTITY FULL`, always the whole earlier row.
        old: Option<Tuple<'a>>,
        new: Tuple<'a>,
    },
    Delete {
        table: u32,
        /// The deleted row, or at least its key.
        old: Tuple<'a>,
    },
    Truncate {
        /// The ids of its tables.
        tables: Vec<u32>,
    },
    /// The name of a type or of an origin.
    Other,
}

/// The published columns of a table, as they were at a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relation {
    pub id: u32,
    pub(crate) has_full_identity: bool,
    pub(crate) columns: Vec<RelationColumn>,
}

/// The values of a row. Its form is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuple<'a> {
    bytes: &'a [u8],
    has_unchanged: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RelationColumn {
    pub(crate) name: String,
    pub(crate) is_key: bool,
    pub(crate) type_id: u32,
    pub(crate) type_modifier: i32,
}

/// One value of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cell<'a> {
    Null,
    Text(&'a [u8]),
    /// A large value that an update has not changed.
    Unchanged,
    /// A value that was too large to receive.
    Dropped,
}

/// Reads the numbers and texts of the protocol. Each call returns none at the end of the bytes.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Change<'a> {
    /// Reads the bytes of [`StreamMessage::Data`](crate::StreamMessage::Data).
    ///
    /// # Errors
    /// If the message is unknown, too short or too long.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, PostgresError> {
        let mut reader = Reader(bytes);
        match Self::read(&mut reader) {
            Some(change) if reader.0.is_empty() => Ok(change),
            _ => Err(PostgresError::Protocol(format!(
                "a change of the type '{}' is unknown or damaged",
                bytes[..bytes.len().min(1)].escape_ascii()
            ))),
        }
    }

    fn read(reader: &mut Reader<'a>) -> Option<Self> {
        Some(match reader.u8()? {
            b'B' => {
                let commit = reader.lsn()?;
                Self::Begin { commit, time: reader.time()?, xid: reader.u32()? }
            }
            b'C' => {
                // Flags, and the start of the commit record.
                reader.bytes(1 + 8)?;
                let end = reader.lsn()?;
                reader.time()?;
                Self::Commit { end }
            }
            b'R' => Self::Relation(Relation::read(reader)?),
            b'I' => Self::Insert { table: reader.u32()?, new: Tuple::read(reader, b"N")? },
            b'U' => {
                let table = reader.u32()?;
                let old = if reader.0.starts_with(b"N") { None } else { Some(Tuple::read(reader, b"KO")?) };
                Self::Update { table, old, new: Tuple::read(reader, b"N")? }
            }
            b'D' => Self::Delete { table: reader.u32()?, old: Tuple::read(reader, b"KO")? },
            b'T' => {
                let count = reader.u32()?;
                let _options = reader.u8()?;
                Self::Truncate { tables: (0..count).map(|_| reader.u32()).collect::<Option<_>>()? }
            }
            b'Y' | b'O' => {
                reader.0 = &[];
                Self::Other
            }
            _ => return None,
        })
    }
}

impl Relation {
    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let id = reader.u32()?;
        let _schema = reader.text()?;
        let _name = reader.text()?;
        let has_full_identity = reader.u8()? == b'f';
        let columns = (0..reader.u16()?).map(|_| {
            Some(RelationColumn {
                is_key: reader.u8()? & 1 == 1,
                name: reader.text()?.to_owned(),
                type_id: reader.u32()?,
                type_modifier: reader.u32()?.cast_signed(),
            })
        });
        Some(Self { id, has_full_identity, columns: columns.collect::<Option<_>>()? })
    }
}

impl<'a> Tuple<'a> {
    /// Whether the new row of an update omits a large value that only the row's previous record has.
    pub fn needs_previous(self, old: Option<Tuple<'a>>) -> bool {
        self.has_unchanged && self.cells_with(old).any(|cell| cell == Cell::Unchanged)
    }

    /// The values. An unchanged one comes from the old tuple, if that has it.
    pub(crate) fn cells_with(self, old: Option<Tuple<'a>>) -> impl Iterator<Item = Cell<'a>> {
        let mut new = Reader(self.bytes);
        let mut old = Reader(old.map_or(&[], |old| old.bytes));
        std::iter::from_fn(move || match (new.cell()?, old.cell()) {
            (Cell::Unchanged, Some(earlier @ (Cell::Text(_) | Cell::Dropped))) => Some(earlier),
            (cell, _) => Some(cell),
        })
    }

    fn read(reader: &mut Reader<'a>, kinds: &[u8]) -> Option<Self> {
        if !kinds.contains(&reader.u8()?) {
            return None;
        }
        let width = reader.u16()?;
        let start = reader.0;
        let mut has_unchanged = false;
        for _ in 0..width {
            has_unchanged |= matches!(reader.cell()?, Cell::Unchanged);
        }
        Some(Self { bytes: &start[..start.len() - reader.0.len()], has_unchanged })
    }
}

impl<'a> Reader<'a> {
    pub(crate) fn bytes(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(crate) fn lsn(&mut self) -> Option<Lsn> {
        self.array().map(u64::from_be_bytes).map(Lsn)
    }

    pub(crate) fn time(&mut self) -> Option<Timestamp> {
        let micros = i64::from_be_bytes(self.array()?);
        Some(Timestamp(EPOCH_MS + micros.div_euclid(1000)))
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    fn text(&mut self) -> Option<&'a str> {
        let text = self.bytes(memchr::memchr(0, self.0)?)?;
        self.u8()?;
        str::from_utf8(text).ok()
    }

    fn cell(&mut self) -> Option<Cell<'a>> {
        match self.u8()? {
            b't' => {
                let length = self.u32()?;
                self.bytes(length as usize).map(Cell::Text)
            }
            b'n' => Some(Cell::Null),
            b'u' => Some(Cell::Unchanged),
            DROPPED_CELL => Some(Cell::Dropped),
            _ => None,
        }
    }
}
