//! The subscriptions of a push query at the [feeds](crate::feed) of its topics. A subscription lets the query skip the
//! records that its `WHERE` excludes, and gives it the others without a read of the log.

use levada_api::{ProcessorDocument, RowKindWord};
use levada_model::{Offset, PartitionIndex};
use levada_sql::RoutingTerm;

use super::{PartKind, SourcePart, Sources};
use crate::feed::FeedSubscription;

/// Whether a push query may skip the records that a term of one of its stages excludes.
///
/// Such a record of a stream gives no output, and so does not advance stream time either. That of a table gives a
/// tombstone, which only the state of a table ignores.
pub(crate) fn can_route(document: &ProcessorDocument, term: &RoutingTerm) -> bool {
    term.column.row().kind == RowKindWord::Stream || document.table.is_some()
}

/// What a subscription knows of one partition.
struct FedOffsets {
    /// The index of the partition's part.
    part: usize,
    /// The first offset that the query must see, or else the end.
    next: Offset,
    /// How far the topic's feed has read; none if the query must watch the log itself.
    end: Option<Offset>,
}

impl Sources {
    /// Lets the next round read up to the ends that this node knows then, also if the feed of a topic is behind.
    pub(in crate::query) fn reach_ends(&mut self) {
        self.must_reach_ends = true;
    }

    /// Moves the readers past the offsets that the query may skip, and notes how far the feeds of the topics have read.
    pub(in crate::query) fn follow_subscriptions(&mut self) {
        for source in 0..self.sources.len() {
            for FedOffsets { part, next, end } in self.fed_offsets(source) {
                if let PartKind::Partition(part) = &mut self.parts[part].kind {
                    part.reader.skip_to(next);
                    part.fed_end = end;
                }
            }
        }
    }

    /// Whether the subscription of a source has records that no round has noted. None if the query must watch the log
    /// itself.
    pub(super) fn has_fed_news(&self, source: usize) -> Option<bool> {
        let mut has_news = None;
        for FedOffsets { part, next, end } in self.fed_offsets(source) {
            *has_news.get_or_insert(false) |= end? > next.max(self.parts[part].partition()?.noted_end);
        }
        has_news
    }

    /// Whether the query passes some records of a source without being woken.
    pub(super) fn is_routed(&self, source: usize) -> bool {
        self.sources[source].subscription.as_ref().is_some_and(FeedSubscription::is_routed)
    }

    fn fed_offsets(&self, source: usize) -> Vec<FedOffsets> {
        let Some(subscription) = &self.sources[source].subscription else { return Vec::new() };
        let state = self.sources[source].topic.state();
        let mut readers: Vec<(PartitionIndex, Offset, usize)> = Vec::new();
        for (index, part) in self.parts.iter().enumerate().filter(|(_, part)| part.source == source) {
            if let Some(reader) =
                SourcePart::partition(part).map(|part| &part.reader).filter(|reader| reader.is_in(&state))
            {
                readers.push((reader.partition.index(), reader.next, index));
            }
        }
        readers.sort_unstable();
        let mut positions: Vec<_> = readers.iter().map(|(partition, next, _)| (*partition, *next)).collect();
        let mut ends = subscription.skip(&mut positions).into_iter().flatten();
        let offsets = readers.into_iter().zip(positions);
        offsets.map(|((.., part), (_, next))| FedOffsets { part, next, end: ends.next() }).collect()
    }
}
