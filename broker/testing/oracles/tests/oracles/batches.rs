//! Another codec (the crate `kafka-protocol`, with the reference LZ4) reads what ours wrote, and ours what it wrote.

use bytes::{Bytes, BytesMut};
use kafka_protocol::indexmap::IndexMap;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records as other;
use levada_log::{Batch, BatchBuf, BatchBuilder, NewBatch, RecordRef, RecordsError};
use levada_model::{Compression, Header, LeaderEpoch, Offset, Record, Timestamp, TimestampType};
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::{ProptestConfig, Strategy, any, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::select;

/// The other codec's zstd is the same C library as ours, so it is left out.
const SHARED: [Compression; 4] = [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4];

/// Records as the other codec can hold them: a header's name comes once, and times are after 1970.
fn some_plain_records() -> impl Strategy<Value = Vec<(Timestamp, Record)>> {
    let headers = btree_map(".{0,8}", some_bytes(8), 0..4)
        .prop_map(|headers| headers.into_iter().map(|(name, value)| Header { name, value }).collect());
    let record =
        (some_bytes(20), some_bytes(300), headers).prop_map(|(key, value, headers)| Record { key, value, headers });
    let timestamp = prop_oneof![0..1_i64 << 44, 1_700_000_000_000..1_700_000_100_000_i64].prop_map(Timestamp);
    vec((timestamp, record), 1..20)
}

fn some_bytes(max: usize) -> impl Strategy<Value = Option<Bytes>> {
    option::of(vec(any::<u8>(), 0..max).prop_map(Bytes::from))
}

fn their_compression(compression: Compression) -> other::Compression {
    match compression {
        Compression::None => other::Compression::None,
        Compression::Gzip => other::Compression::Gzip,
        Compression::Snappy => other::Compression::Snappy,
        Compression::Lz4 => other::Compression::Lz4,
        Compression::Zstd => other::Compression::Zstd,
    }
}

fn to_theirs(offset: u64, timestamp: Timestamp, record: &Record) -> other::Record {
    let headers: IndexMap<_, _> =
        record.headers.iter().map(|h| (StrBytes::from_string(h.name.clone()), h.value.clone())).collect();
    other::Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: 4,
        producer_id: 77,
        producer_epoch: 2,
        timestamp_type: other::TimestampType::Creation,
        offset: offset.cast_signed(),
        sequence: i32::try_from(offset).expect("small"),
        timestamp: timestamp.0,
        key: record.key.clone(),
        value: record.value.clone(),
        headers,
    }
}

fn to_ours(theirs: other::Record) -> RecordRef {
    let headers = theirs.headers.into_iter().map(|(name, value)| Header { name: name.to_string(), value }).collect();
    RecordRef {
        offset: Offset(theirs.offset.cast_unsigned()),
        timestamp: Timestamp(theirs.timestamp),
        timestamp_type: TimestampType::CreateTime,
        record: Record { key: theirs.key, value: theirs.value, headers },
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn the_other_codec_reads_our_batches(compression in select(&SHARED), records in some_plain_records()) {
        let mut builder = BatchBuilder::new(NewBatch { compression, ..NewBatch::default() }, 0);
        for (timestamp, record) in &records {
            builder.push(*timestamp, record);
        }
        let batch = builder.finish().expect("packs into memory").stamp(Offset(9), LeaderEpoch(4));
        let theirs = other::RecordBatchDecoder::decode(&mut batch.bytes().clone()).expect("a batch");
        prop_assert_eq!(theirs.compression, their_compression(compression));
        let ours: Result<Vec<_>, _> = batch.records().expect("unpacks").collect();
        prop_assert_eq!(theirs.records.into_iter().map(to_ours).collect::<Vec<_>>(), ours.expect("well-formed"));
    }

    #[test]
    fn we_read_the_batches_of_the_other_codec(compression in select(&SHARED), records in some_plain_records()) {
        let theirs: Vec<_> = records.iter().zip(0..).map(|((time, record), offset)| to_theirs(offset, *time, record)).collect();
        let options = other::RecordEncodeOptions { version: 2, compression: their_compression(compression) };
        let mut bytes = BytesMut::new();
        other::RecordBatchEncoder::encode(&mut bytes, &theirs, &options).expect("encodes");
        let batch = Batch::parse(&mut bytes.clone().freeze()).expect("one batch");
        prop_assert_eq!(batch.header().size_bytes, bytes.len());
        let unchecked = BatchBuf::parse(&mut bytes).expect("a batch");
        unchecked.check_records::<RecordsError>(1 << 20, |_| Ok(())).expect("dense and well-formed");
        let ours: Result<Vec<_>, _> = batch.records().expect("unpacks").collect();
        prop_assert_eq!(ours.expect("well-formed"), theirs.into_iter().map(to_ours).collect::<Vec<_>>());
    }
}
