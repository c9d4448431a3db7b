//! Tests of the filters of reads.

use bytes::{Bytes, BytesMut};
use crc_fast::CrcAlgorithm::Crc32Iscsi;
use levada_extension::{EmittedRecord, Moment, Verdicts};
use levada_log::{BatchBuilder, NewBatch};
use levada_model::{Header, LeaderEpoch, PartitionIndex, Record, Timestamp};

use super::*;
use crate::UnpackedStart;

struct All;

impl Transform for All {
    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        Ok(Verdicts::Each(vec![Verdict::Pass; batch.record_count()]))
    }
}

/// Returns one byte for each record, which means a hundred records.
struct Hundredfold;

impl Transform for Hundredfold {
    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        let same = EmittedRecord::default();
        Ok(Verdicts::Each(vec![Verdict::Emit(vec![same; 100]); batch.record_count()]))
    }
}

#[test]
fn outputs_are_created_only_as_long_as_they_fit() {
    let headers = vec![Header { name: "a".to_owned(), value: None }; 1_000];
    let records = vec![(Timestamp(1), Record { headers, ..Record::default() }); 50];
    let topic = TopicName::new("t").expect("a name");
    let section = CallSection::unstored(topic, PartitionIndex(0), &records);
    let call = CallBatch { moment: Moment { time: Timestamp(1), seed: 0 }, sections: vec![section] };
    assert_eq!(created_outputs(&call, Room { records: 250, bytes: usize::MAX }), 2);
    assert_eq!(created_outputs(&call, Room { records: 1, bytes: 1 }), 1, "the first is always returned");
    // Each takes a thousand bytes of room, and far more of memory.
    let created = created_outputs(&call, Room { records: usize::MAX, bytes: usize::MAX });
    assert!((1..10).contains(&created), "{created}");
}

/// The number of the 50 records of a call whose outputs are created.
fn created_outputs(call: &CallBatch, room: Room) -> usize {
    let outputs = judge(&Hundredfold, &|| Duration::ZERO, call, &[], room).expect("a result").outputs;
    assert_eq!(outputs[0].by_input.len(), 50, "one for each input");
    let created = outputs[0].by_input.iter().take_while(|output| output.records.is_some()).count();
    assert!(outputs[0].by_input[created..].iter().all(|output| output.records.is_none()));
    created
}

fn batch(base: u64) -> Batch {
    let mut builder = BatchBuilder::new(NewBatch::default(), 0);
    for _ in 0..2 {
        builder.push(Timestamp(1), &Record { value: Some("v".into()), ..Record::default() });
    }
    builder.finish().expect("nothing to compress").stamp(Offset(base), LeaderEpoch(0))
}

/// An uncompressed batch whose header says that it is compressed.
fn broken(base: u64) -> Batch {
    let mut bytes = BytesMut::from(&batch(base).bytes()[..]);
    bytes[22] |= 4;
    let crc = u32::try_from(crc_fast::checksum(Crc32Iscsi, &bytes[21..])).expect("32 bits");
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    Batch::parse(&mut Bytes::from(bytes)).expect("its checksum is right")
}

#[test]
fn a_batch_that_cannot_be_read_is_an_error_at_its_offsets() {
    let fetched = Fetched {
        partition: PartitionIndex(0),
        batches: vec![batch(0), broken(2), batch(4)],
        mapped: None,
        filtered: None,
        aborted: Vec::new(),
        from: Offset(1),
        max_records: 10,
        gaps: Vec::new(),
        next_offset: Offset(6),
        high_watermark: Offset(6),
        last_stable_offset: Offset(6),
        log_start_offset: Offset(0),
        leader_epoch: LeaderEpoch(0),
        held: None,
        decoder: None,
        unpacked_start: UnpackedStart::default(),
    };
    let topic = TopicName::new("t").expect("a name");
    let Gathered { sections, mut reads, .. } = gather(&mut vec![(topic, fetched.clone())]);
    let call = CallBatch { moment: Moment { time: Timestamp(1), seed: 0 }, sections };
    let room = Room { records: 10, bytes: 100 };
    let mut outputs = judge(&All, &|| Duration::ZERO, &call, &[], room).expect("a result").outputs.into_iter();
    let mut left = RoomLeft { room, is_first: true };
    let mut filtered = replace_batches(fetched, reads.pop().expect("one read"), &mut outputs, &mut left);
    let records: Vec<_> = filtered.take_records().map(|record| record.map(|record| record.offset.0).ok()).collect();
    assert_eq!(records, [Some(1), None, Some(4), Some(5)]);
}
