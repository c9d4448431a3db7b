//! Pages of the lists of groups and queues. Names are spread over the coordinators by their hash, so each one has a
//! small part of a page.

use levada_coordinator::GroupSummary;
use levada_engine_errors::GroupError;
use levada_model::{GroupName, limits, ordered};
use levada_threads::boxed;

use super::{GroupKind, Groups};
use crate::shards::Gathered;

/// A coordinator is asked for twice its share of a page and this many more. Then one round is almost always enough.
const SPARE_GROUPS: usize = 5;

/// The first entries of each coordinator, and the name up to which no entry is missing. That is none if no later one is
/// missing either.
type FirstEntries<T> = (Vec<T>, Option<GroupName>);

impl Groups {
    /// The first `limit` visible groups after a name, in order.
    #[boxed]
    pub async fn page(
        &self,
        after: Option<GroupName>,
        limit: usize,
        is_visible: &(dyn Fn(&GroupName) -> bool + Sync),
    ) -> Result<Vec<GroupSummary>, GroupError> {
        let page = page_of(after, limit, name_of, is_visible, |after, count| async move {
            first_of_all(self.shards.summaries_after(after, count).await?, count, name_of).await
        });
        page.await
    }
}

/// The first `limit` visible entries after a name, in order. `first` asks each coordinator for a number of entries
/// after a name.
pub(crate) async fn page_of<T, F: Future<Output = Result<FirstEntries<T>, GroupError>>>(
    mut after: Option<GroupName>,
    limit: usize,
    name_of: fn(&T) -> &GroupName,
    is_visible: impl Fn(&GroupName) -> bool,
    first: impl Fn(Option<GroupName>, usize) -> F,
) -> Result<Vec<T>, GroupError> {
    let mut page = Vec::new();
    let mut count = limit / limits::CONSUMER_OFFSETS_PARTITIONS as usize * 2 + SPARE_GROUPS;
    loop {
        let (mut found, end) = first(after.clone(), count).await?;
        found.retain(|entry| {
            Some(name_of(entry)) > after.as_ref() && end.as_ref().is_none_or(|end| name_of(entry) <= end)
        });
        ordered::sort_by(&mut found, |a, b| name_of(a).cmp(name_of(b)));
        page.extend(found.into_iter().filter(|entry| is_visible(name_of(entry))).take(limit - page.len()));
        if end.is_none() || page.len() == limit {
            return Ok(page);
        }
        // The client may see only few entries.
        (after, count) = (end, count.saturating_mul(4));
    }
}

/// Collects the responses of coordinators that were asked for `count` entries.
pub(crate) async fn first_of_all<T>(
    mut lists: Gathered<GroupKind, Vec<T>>,
    count: usize,
    name_of: fn(&T) -> &GroupName,
) -> Result<FirstEntries<T>, GroupError> {
    let mut found = Vec::new();
    let mut ends = Vec::new();
    while let Some((_, list)) = lists.next().await {
        let list = list?;
        ends.extend(list.get(count - 1).map(|last| name_of(last).clone()));
        found.extend(list);
    }
    Ok((found, ends.into_iter().min()))
}

fn name_of(summary: &GroupSummary) -> &GroupName {
    &summary.group
}
