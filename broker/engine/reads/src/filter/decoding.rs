//! A filter gets decoded records, and what it passes unchanged keeps its stored bytes. A record that does not decode
//! reaches the filter as it is stored.

use levada_engine_errors::ClusterError;
use levada_extension::{CallRecord, CallSection, MalformedRecord};
use levada_log::RecordRef;
use levada_model::{Principal, TopicName};
use levada_node_context::Context;
use levada_schema_registry::{DecodedSection, keep_stored};
use levada_threads::run_schema_work;

use super::{Gathered, Source};
use crate::fetched::Fetched;
use crate::sections::SECTIONS_BYTES_MAX;

type Reads = Vec<(TopicName, Fetched)>;

/// Replaces the sections of topics with schemas by decoded ones. If their text is too much for one call, the reads end
/// earlier.
pub(super) async fn decode(
    context: &Context,
    who: &Principal,
    mut reads: Reads,
    mut gathered: Gathered,
) -> Result<(Reads, Gathered), ClusterError> {
    let mut left = &gathered.sections[..];
    for ((name, fetched), sources) in reads.iter_mut().zip(&gathered.reads) {
        let own;
        (own, left) = left.split_at(sources.iter().filter(|source| matches!(source, Source::Section)).count());
        let Some(setting) = context.catalog.get(name).map(|topic| topic.state().config.schema_decode) else { continue };
        fetched.decoder = context.schemas.decoder_for(name, setting, own).await?.map(Box::new);
    }
    if reads.iter().all(|(_, fetched)| fetched.decoder.is_none()) {
        return Ok((reads, gathered));
    }
    let bytes = gathered.sections.iter().map(|section| section.records.len()).sum();
    let decoded = run_schema_work(who, bytes, move || {
        gathered.stored = std::mem::take(&mut gathered.sections);
        let count = decode_reads(&mut reads, &mut gathered);
        reads.truncate(count);
        gathered.reads.truncate(count);
        (reads, gathered)
    });
    Ok(decoded.await)
}

/// Returns the number of reads that remain.
fn decode_reads(reads: &mut Reads, gathered: &mut Gathered) -> usize {
    let mut stored = gathered.stored.iter();
    let mut bytes_left = SECTIONS_BYTES_MAX;
    for (index, ((_, fetched), sources)) in reads.iter_mut().zip(&mut gathered.reads).enumerate() {
        let positions: Vec<_> =
            (0..sources.len()).filter(|position| matches!(sources[*position], Source::Section)).collect();
        for (position, section) in positions.into_iter().zip(&mut stored) {
            let Some(decoder) = &mut fetched.decoder else {
                gathered.sections.push(section.clone());
                continue;
            };
            let work_bytes_max = decoder.work_bytes() + bytes_left;
            let DecodedSection { section, rest, .. } = decoder.decode_section(section, work_bytes_max);
            bytes_left = work_bytes_max.saturating_sub(decoder.work_bytes());
            gathered.unpacked_bytes += section.records.len();
            let has_records = section.record_count > 0;
            if has_records {
                gathered.sections.push(section);
            }
            if let Some(rest) = rest {
                sources.truncate(position + usize::from(has_records));
                fetched.end_at(rest);
                return index + 1;
            }
        }
    }
    reads.len()
}

/// The stored records of a decoded section, in order; `None` if no section was decoded.
pub(super) fn stored_records(stored: Option<&CallSection>) -> impl Iterator<Item = CallRecord<'_>> {
    stored.into_iter().flat_map(CallSection::read).flatten()
}

/// Gives the unchanged parts of the outputs for one record their stored bytes back.
pub(super) fn restore(
    stored: Option<CallRecord<'_>>,
    decoded: &CallRecord<'_>,
    outputs: &mut [RecordRef],
) -> Result<(), MalformedRecord> {
    if let Some(stored) = stored {
        let stored = stored.to_record()?;
        let decoded = decoded.to_record()?;
        outputs.iter_mut().for_each(|output| keep_stored(&stored, &decoded, &mut output.record));
    }
    Ok(())
}
