//! The rows of a table that meet one of several terms. Each term has an index of its own. These share a snapshot only
//! at the commit of a mirror.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_engine::Topic;
use levada_model::Principal;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, READ_BYTES_DEFAULT};
use levada_processors::ReadSize;
use levada_sql::RoutingTerm;

use super::{Ranges, RowSelection, TableScan};
use crate::error::QueryCause;
use crate::key_index::{IndexedPartition, KeyForm, KeyHash, KeyLocation, WantedRows};
use crate::reader::Reader;
use crate::service::QueryService;

const READ_SIZE: ReadSize = ReadSize { records: MODULE_CALL_RECORDS_MAX, bytes: READ_BYTES_DEFAULT };

impl TableScan {
    /// Opens a scan as [`new`](Self::new) does, for a bounded query with at least one term.
    pub(super) async fn of_union(
        service: &QueryService,
        who: &Principal,
        topic: &Arc<Topic>,
        form: KeyForm,
        terms: &[RoutingTerm],
        ranges: Ranges<'_>,
    ) -> Result<(Self, Vec<IndexedPartition>), QueryCause> {
        let mut scans = Vec::new();
        for term in terms {
            let selection = RowSelection::Term(term.clone());
            let found = Self::new(service, who, topic, form.clone(), &selection, ranges, true).await?;
            // An index in a file gives all rows.
            if found.0.pages.is_some() {
                return Ok(found);
            }
            scans.push(found);
        }
        let (mut union, ends) = scans.pop().expect("a union has a term");
        let Some((_, starts)) = scans.first() else { return Ok((union, ends)) };
        let changed =
            if ranges.cut.is_some() { Vec::new() } else { union.keys_between(service, starts, &ends).await? };
        let mut locations: BTreeMap<KeyHash, KeyLocation> =
            union.locations.iter().map(|location| (location.key, *location)).collect();
        for (scan, _) in scans {
            locations.extend(scan.locations.iter().map(|location| (location.key, *location)));
            union.hidden = union.hidden.or(scan.hidden);
            union.bound = union.bound.into_iter().chain(scan.bound).min();
            union.passed += scan.passed;
        }
        // A row that has moved from a later term to an earlier one is in no snapshot.
        if !changed.is_empty() {
            for key in &changed {
                locations.remove(key);
            }
            let found = service.indexes.find(who, topic, &union.form, WantedRows::Keys(&changed)).await?;
            locations.extend(found.locations.rows.into_iter().map(|location| (location.key, location)));
        }
        union.locations = locations.into_values().collect();
        union.locations.make_contiguous().sort_unstable_by_key(KeyLocation::at);
        Ok((union, ends))
    }

    /// The keys of the records that were stored between two snapshots, each once.
    async fn keys_between(
        &mut self,
        service: &QueryService,
        starts: &[IndexedPartition],
        ends: &[IndexedPartition],
    ) -> Result<Vec<KeyHash>, QueryCause> {
        let mut keys = Vec::new();
        for IndexedPartition { reader: end, .. } in ends {
            let start = starts.iter().find(|start| Arc::ptr_eq(&start.reader.partition, &end.partition));
            let next = start.map_or_else(|| end.partition.log_start(), |start| start.reader.next);
            let mut reader = Reader::new(&self.topic, &end.partition, next);
            while reader.next < end.next {
                let batch = reader.read(&service.processors, &self.who, end.next, READ_SIZE).await?.batch;
                self.passed += batch.record_count() as u64;
                for record in batch.records().flatten() {
                    keys.extend(self.form.keys.key_of(&record).map(|key| service.indexes.hasher.hash(&key)));
                }
            }
        }
        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }
}
