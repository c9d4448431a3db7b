//! The groups layout.

use super::LAYOUT_VERSION;
use super::reader::{LayoutError, Reader, len_u32, put_bytes};
use crate::{Call, Group, Window};

/// Reads the groups of one call. All groups use the same memory, because a call may have thousands.
pub(crate) struct Groups<'a> {
    reader: Reader<'a>,
    remaining: u32,
    current: GroupRef<'a>,
}

/// A group with its accumulators and the indexes of its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupRef<'a> {
    pub(crate) group: Group<'a>,
    pub(crate) accumulators: Vec<&'a [u8]>,
    pub(crate) records: Vec<u32>,
}

impl<'a> Groups<'a> {
    pub(crate) fn open(bytes: &'a [u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::open(bytes)?;
        reader.array::<3>()?;
        let remaining = reader.u32()?;
        let call = Call { time_ms: reader.i64()?, seed: reader.u64()? };
        let group = Group { key: "", window: None, call };
        Ok(Self { reader, remaining, current: GroupRef { group, accumulators: Vec::new(), records: Vec::new() } })
    }

    pub(crate) fn next_group(&mut self) -> Result<Option<&GroupRef<'a>>, LayoutError> {
        if self.remaining == 0 {
            return self.reader.close().map(|()| None);
        }
        self.remaining -= 1;
        read_group(&mut self.reader, &mut self.current)?;
        Ok(Some(&self.current))
    }

    /// Writes the head of a groups layout. The groups follow.
    pub(crate) fn head(call: Call, count: usize) -> Vec<u8> {
        let mut bytes = vec![LAYOUT_VERSION, 0, 0, 0];
        bytes.extend_from_slice(&len_u32(count).to_le_bytes());
        bytes.extend_from_slice(&call.time_ms.to_le_bytes());
        bytes.extend_from_slice(&call.seed.to_le_bytes());
        bytes
    }
}

fn read_group<'a>(reader: &mut Reader<'a>, into: &mut GroupRef<'a>) -> Result<(), LayoutError> {
    let GroupRef { group, accumulators, records } = into;
    let [kind] = reader.array()?;
    if kind > 1 {
        return Err(reader.error("an unknown kind of group"));
    }
    let length = reader.u32()? as usize;
    group.key = reader.text(length)?;
    group.window = match kind {
        1 => Some(Window { start_ms: reader.i64()?, end_ms: reader.i64()? }),
        _ => None,
    };
    accumulators.clear();
    for _ in 0..reader.u32()? {
        accumulators.push(reader.bytes()?);
    }
    records.clear();
    for _ in 0..reader.u32()? {
        records.push(reader.u32()?);
    }
    Ok(())
}

/// Writes a group, for tests.
pub(crate) fn put_group(bytes: &mut Vec<u8>, group: &GroupRef<'_>) {
    bytes.push(group.group.window.is_some().into());
    put_bytes(bytes, group.group.key.as_bytes());
    if let Some(window) = group.group.window {
        bytes.extend_from_slice(&window.start_ms.to_le_bytes());
        bytes.extend_from_slice(&window.end_ms.to_le_bytes());
    }
    bytes.extend_from_slice(&len_u32(group.accumulators.len()).to_le_bytes());
    group.accumulators.iter().for_each(|accumulator| put_bytes(bytes, accumulator));
    bytes.extend_from_slice(&len_u32(group.records.len()).to_le_bytes());
    group.records.iter().for_each(|index| bytes.extend_from_slice(&index.to_le_bytes()));
}
