//! The summary of topics, for pages that poll. Its size does not grow with the number of topics.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use axum::extract::State;
use futures_util::future::join_all;
use levada_api::{Sample, TopicSummary, TopicTotals};
use levada_engine::{PartitionDescription, TopicDescription};
use levada_model::limits::{LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX};
use levada_model::{CollectTree, Operation, Resource, TopicName};

use super::topic;
use crate::backend::Backend;
use crate::request::Params;
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, BackendCall};

#[derive(Clone, Copy)]
enum Order {
    Name,
    Rate,
    Records,
    Size,
    Attention,
}

/// A topic that matches the request.
struct Candidate {
    name: TopicName,
    partitions: Vec<PartitionDescription>,
    has_stopped_table: bool,
}

/// Search and sort topics, with totals
///
/// Returns totals over all matching topics, and describes the first `limit` of them. Only topics that the caller may
/// describe are included. Throughput comes from the newest metric sample, and requires `describe` on the cluster.
#[utoipa::path(get, path = "/v1/topic-summary", operation_id = "describe_all_topics", tag = "Topics",
    params(
        ("prefix" = Option<String>, Query, description = "Only topics whose names start with this prefix"),
        ("search" = Option<String>, Query, description = "Only topics whose names contain this string, ignoring case"),
        ("tables" = Option<bool>, Query, description = "Only topics with an Iceberg table"),
        ("internal" = Option<bool>, Query, description = "Include internal topics"),
        ("sort" = Option<String>, Query, pattern = "^(name|rate|records|size|attention)$", description = "`name` (the \
            default); the highest `rate`, `records` or `size` first; or `attention`: unavailable topics, then those \
            with a stopped Iceberg table, then by throughput"),
        ("limit" = Option<u32>, Query, description = "The maximum number of topics to describe; default 100, maximum 1000"),
    ),
    responses((status = 200, description = "The totals and the first topics", body = TopicSummary)))]
pub(super) async fn summarize(
    State(state): State<AppState>,
    BackendCall(backend, who): BackendCall,
    mut params: Params,
) -> Result<Json<TopicSummary>, ProblemResponse> {
    let prefix = params.text("prefix").unwrap_or_default();
    let search = params.text("search").unwrap_or_default().to_ascii_lowercase();
    let only_tables = params.flag("tables")?;
    let with_internal = params.flag("internal")?;
    let order = params.value("sort", Order::parse)?.unwrap_or(Order::Name);
    let limit = params.clamped("limit", 0, LIST_LIMIT_DEFAULT as u64, LIST_LIMIT_MAX as u64)?;
    params.finish()?;

    let Backend { engine, backup_service, tables, .. } = &backend;
    let found = engine
        .inspect_partitions(&who, &|name| {
            (with_internal || !name.is_internal())
                && name.as_str().starts_with(&prefix)
                && name.as_str().to_ascii_lowercase().contains(&search)
        })
        .await;
    let health = backup_service.store_health();
    let statuses = join_all(found.keys().map(|name| tables.table_status(name, &health))).await;
    let mut totals = TopicTotals::default();
    let mut candidates = Vec::new();
    for ((name, partitions), table) in found.into_iter().zip(statuses) {
        if table.is_some() || !only_tables {
            add_topic(&mut totals, &partitions);
            candidates.push(Candidate {
                name,
                partitions,
                has_stopped_table: table.is_some_and(|table| table.error.is_some()),
            });
        }
    }

    let sees_rates = engine.allows(&who, Operation::Describe, Resource::Cluster);
    let rates = if sees_rates { newest_rates(&state) } else { BTreeMap::new() };
    // The sort is stable, so equal topics stay in the order of their names.
    candidates.sort_by_cached_key(|candidate| Reverse(order.rank(candidate, &rates)));
    candidates.truncate(usize::try_from(limit).expect("it is clamped to a small number"));
    let mut topics = Vec::new();
    for Candidate { name, partitions, .. } in candidates {
        // Another client may have deleted the topic meanwhile.
        if let Ok(description) = engine.describe_topic(&who, &name) {
            topics.push(topic(&backend, &health, TopicDescription { partitions, ..description }));
        }
    }
    let topics = join_all(topics).await;
    Ok(Json(TopicSummary { totals, topics }))
}

impl Order {
    fn parse(text: &str) -> Result<Self, &'static str> {
        match text {
            "name" => Ok(Self::Name),
            "rate" => Ok(Self::Rate),
            "records" => Ok(Self::Records),
            "size" => Ok(Self::Size),
            "attention" => Ok(Self::Attention),
            _ => Err("name, rate, records, size or attention"),
        }
    }

    /// The topic with the highest rank is first.
    fn rank(self, candidate: &Candidate, rates: &BTreeMap<String, u64>) -> u64 {
        let mut own = TopicTotals::default();
        add_topic(&mut own, &candidate.partitions);
        match self {
            Self::Name => 0,
            Self::Records => own.offsets,
            // Records that are uploaded and still on the disk count once.
            Self::Size => own.local_bytes.max(own.store_bytes + own.pending_bytes),
            Self::Attention if own.unavailable_topics > 0 => u64::MAX,
            Self::Attention if candidate.has_stopped_table => u64::MAX - 1,
            Self::Attention | Self::Rate => rates.get(candidate.name.as_str()).copied().unwrap_or(0),
        }
    }
}

fn add_topic(totals: &mut TopicTotals, partitions: &[PartitionDescription]) {
    totals.topics += 1;
    totals.tiered_topics += u64::from(partitions.iter().any(|partition| partition.tier.is_some()));
    totals.unavailable_topics +=
        u64::from(partitions.iter().any(|partition| partition.unavailable.is_some() || partition.leader.is_none()));
    for partition in partitions {
        totals.partitions += 1;
        totals.partitions_not_in_sync += u64::from(partition.isr.len() < partition.replicas.len());
        totals.offsets += partition.high_watermark.0.saturating_sub(partition.log_start_offset.0);
        totals.local_bytes += partition.size_bytes;
        if let Some(tier) = &partition.tier {
            totals.store_bytes += tier.bytes;
            totals.pending_bytes += tier.pending_bytes;
        }
    }
}

/// The records that the busiest topics of all nodes have received in the newest sample.
fn newest_rates(state: &AppState) -> BTreeMap<String, u64> {
    let Some(newest) = state.samples.after(state.samples.newest_time() - 1) else { return BTreeMap::new() };
    let sample: Sample = serde_json::from_slice(&newest.json).expect("the sampler has serialized it");
    let topics = sample.cluster.map_or(sample.topics, |cluster| cluster.topics);
    topics.into_iter().map(|sample| (sample.topic, sample.records_in)).collect_tree()
}
