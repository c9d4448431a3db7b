//! The records of the topic `__processor.NAME.groups`, as `broker/docs/internals/formats/processor-groups.md` describes
//! them.

use bytes::{Buf, BufMut, Bytes};
use levada_engine::RecordLocation;
use levada_extension::{CallRecord, CallSection, SectionWriter, partition_of_key};
use levada_model::{Header, ModuleDigest, ModuleName, Offset, PartitionIndex, Record, Timestamp, TopicName};
use levada_streams::{RecordPlace, ReleasedTime};

use super::outcome::{Output, RowRole, TaskNotice};

/// The name of the header after those of the record.
const ORIGIN: &str = "origin";
/// The name of the header after that, for [`Output::stored`].
const STORED: &str = "stored";
/// The name of the last header, for [`Output::item_index`].
const ITEM: &str = "item";
/// The name of the header with a [`TaskNotice`].
const NOTICE: &str = "notice";
/// The flag for a record that had a key.
const HAS_KEY: u8 = 1;
/// The flag for an event time that is after the stored timestamp, which stands for the record's arrival.
const IS_AHEAD: u8 = 2;
/// The flag for a record that names the versions of the steps' modules.
const HAS_MODULES: u8 = 4;
/// The flag for a record that advances stream time only with a later release record.
const IS_HELD: u8 = 8;
/// The bits of the flags from this one on are the number of a role.
const ROLE_SHIFT: u8 = 4;
/// The roles, indexed by their numbers.
const ROLES: [RowRole; 9] = {
    use RowRole::{Copy, Left, LeftWithoutKey, Referrer, Removed, Replaced, Right, RightWithoutKey, Row};
    [Row, Removed, Replaced, Left, Right, Copy, LeftWithoutKey, RightWithoutKey, Referrer]
};
/// The bytes of the header before the name of the topic.
const FIXED_BYTES: usize = 22;

/// A step that is a module: its index, the module, and its version.
pub(crate) type StepVersion = (usize, ModuleName, ModuleDigest);

/// The header with the origin.
struct OriginHeader<'a> {
    flags: u8,
    stored_at: Timestamp,
    partition: PartitionIndex,
    offset: Offset,
    topic: &'a [u8],
    modules: &'a [u8],
    key: &'a [u8],
}

impl<'a> OriginHeader<'a> {
    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (mut fixed, rest) = bytes.split_at_checked(FIXED_BYTES)?;
        let flags = fixed.get_u8();
        let stored_at = Timestamp(fixed.get_i64());
        let partition = PartitionIndex(fixed.get_u32());
        let offset = Offset(fixed.get_u64());
        let (topic, mut rest) = rest.split_at_checked(fixed.get_u8().into())?;
        let length = if flags & HAS_MODULES == 0 { 0 } else { rest.try_get_u32().ok()? };
        let (modules, key) = rest.split_at_checked(length as usize)?;
        Some(Self { flags, stored_at, partition, offset, topic, modules, key })
    }
}

impl Output {
    /// The place of a repartitioned record in its source, and its timestamp there.
    pub(crate) fn origin(&self) -> Option<(RecordLocation, Timestamp)> {
        let origin = OriginHeader::decode(self.origin.as_ref()?)?;
        let topic = TopicName::new(str::from_utf8(origin.topic).ok()?).ok()?;
        Some(((topic, origin.partition, origin.offset), origin.stored_at))
    }

    /// Like [`origin`](Self::origin), but returns the place in the borrowed form that an operator takes.
    pub(crate) fn origin_place(&self) -> Option<(RecordPlace<'_>, Timestamp)> {
        let OriginHeader { topic, partition, offset, stored_at, .. } = OriginHeader::decode(self.origin.as_ref()?)?;
        Some((RecordPlace { topic: str::from_utf8(topic).ok()?, partition, offset }, stored_at))
    }

    /// The versions that made this repartitioned record and the following ones of its partition; none if they have not
    /// changed.
    pub(crate) fn step_versions(&self) -> Option<Vec<StepVersion>> {
        let origin = OriginHeader::decode(self.origin.as_ref()?).filter(|origin| !origin.modules.is_empty())?;
        serde_json::from_slice(origin.modules).ok()
    }

    /// Whether this is a repartitioned record whose time is held back.
    pub(crate) fn is_held(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin[0] & IS_HELD != 0)
    }

    /// The timestamp of a repartitioned record in its source, if that bounds stream time.
    pub(crate) fn noted_arrival(&self) -> Option<Timestamp> {
        let origin = self.origin.as_deref().filter(|origin| origin[0] & IS_AHEAD != 0)?;
        Some(OriginHeader::decode(origin)?.stored_at)
    }
}

/// The partition of a group key: the one that the built-in partitioner selects for a record with this key.
pub(crate) fn partition_of(group: &[u8], count: u32) -> PartitionIndex {
    PartitionIndex(if count == 1 { 0 } else { partition_of_key(group, count) })
}

/// The repartitioned record for an output of this partition.
pub(crate) fn wrap(
    output: &Output,
    topic: &TopicName,
    partition: PartitionIndex,
    is_ahead: bool,
    versions: &[StepVersion],
    is_held: bool,
) -> Record {
    let stored = output.stored.as_ref().map(|stored| {
        let mut writer = SectionWriter::default();
        writer.push(Offset(0), Timestamp(0), stored.key.as_deref(), stored.value.as_deref(), &stored.headers);
        Header { name: STORED.to_owned(), value: Some(writer.finish(topic.clone(), partition).records) }
    });
    let topic = topic.as_str();
    let key = output.record.key.as_deref();
    let mut origin = Vec::with_capacity(FIXED_BYTES + topic.len() + key.map_or(0, <[u8]>::len));
    let flags = (HAS_KEY * u8::from(key.is_some())) | (IS_AHEAD * u8::from(is_ahead)) | (IS_HELD * u8::from(is_held));
    origin.put_u8(flags | ((output.role as u8) << ROLE_SHIFT));
    origin.put_i64(output.stored_at.0);
    origin.put_u32(partition.0);
    origin.put_u64(output.offset.0);
    origin.put_u8(u8::try_from(topic.len()).expect("a topic's name has at most 249 bytes"));
    origin.put_slice(topic.as_bytes());
    if !versions.is_empty() {
        let text = serde_json::to_vec(versions).expect("plain data has a JSON form");
        origin[0] |= HAS_MODULES;
        origin.put_u32(u32::try_from(text.len()).expect("the number of steps is limited"));
        origin.put_slice(&text);
    }
    origin.put_slice(key.unwrap_or_default());
    let origin = Header { name: ORIGIN.to_owned(), value: Some(origin.into()) };
    let headers = output.record.headers.iter().cloned().chain([origin]).chain(stored).collect();
    Record { key: Some(output.group.clone()), value: output.record.value.clone(), headers }
}

/// The header that follows those of [`wrap`] for a stateful module. The first item of a record needs none.
pub(crate) fn item_header(output: &Output) -> Option<Header> {
    let index = output.item_index;
    (index > 0).then(|| Header { name: ITEM.to_owned(), value: Some(index.to_be_bytes().to_vec().into()) })
}

/// The record that lets the held records before it advance stream time, up to a limit.
pub(crate) fn release_record(ReleasedTime { limit, is_last, shared }: ReleasedTime) -> Record {
    let mut value = limit.0.to_be_bytes().to_vec();
    if is_last || shared.is_some() {
        value.push(is_last.into());
    }
    if let Some(shared) = shared {
        value.put_i64(shared.0);
    }
    Record { value: Some(value.into()), ..Record::default() }
}

/// A release that advances nothing, with a notice.
pub(crate) fn notice_record(notice: TaskNotice) -> Record {
    let value = serde_json::to_vec(&notice).expect("plain data has a JSON form");
    let headers = vec![Header { name: NOTICE.to_owned(), value: Some(value.into()) }];
    Record { headers, ..release_record(ReleasedTime { limit: Timestamp(0), is_last: false, shared: None }) }
}

/// The notice of a record without a key, if it has one.
pub(super) fn notice_of(record: &CallRecord<'_>) -> Option<TaskNotice> {
    let header = record.to_record().ok()?.headers.pop_if(|header| header.name == NOTICE)?;
    serde_json::from_slice(&header.value?).ok()
}

/// Whether a record says up to which time the repartition task has read all records.
pub(crate) fn is_time_record(record: &CallRecord<'_>) -> bool {
    record.key.is_none() && record.value.is_none()
}

/// What a record without a key releases; none if it is a time record.
pub(super) fn released_time(record: &CallRecord<'_>) -> Option<ReleasedTime> {
    let mut rest = record.value?;
    Some(ReleasedTime {
        limit: Timestamp(rest.try_get_i64().ok()?),
        is_last: rest.try_get_u8().is_ok_and(|flag| flag != 0),
        shared: rest.try_get_i64().ok().map(Timestamp),
    })
}

/// Makes a repartitioned record what it was after the steps. Returns its group key; none if it is malformed.
pub(super) fn unwrap(output: &mut Output, topic: &TopicName) -> Option<Bytes> {
    if let Some(header) = output.record.headers.pop_if(|header| header.name == ITEM) {
        output.item_index = header.value?.try_get_u32().ok()?;
    }
    if let Some(header) = output.record.headers.pop_if(|header| header.name == STORED) {
        let empty = SectionWriter::default().finish(topic.clone(), PartitionIndex(0));
        let section = CallSection { record_count: 1, records: header.value?, ..empty };
        output.stored = Some(Box::new(section.read().next()?.ok()?.to_record().ok()?));
    }
    let bytes = output.record.headers.pop().filter(|header| header.name == ORIGIN)?.value?;
    let origin = OriginHeader::decode(&bytes)?;
    let key = (origin.flags & HAS_KEY != 0).then(|| bytes.slice_ref(origin.key));
    output.role = *ROLES.get(usize::from(origin.flags >> ROLE_SHIFT))?;
    output.origin = Some(bytes);
    std::mem::replace(&mut output.record.key, key)
}
