//! Pages of the list of groups. Names are spread over the coordinators by their hash, so each one has a small part of a page.

use levada_coordinator::GroupSummary;
use levada_engine_errors::GroupError;
use levada_model::{GroupName, limits};
use levada_replication::UPKEEP_LEVEL;

use super::Groups;

/// A coordinator is asked for twice its share of a page and this many more. Then one round is almost always enough.
const SPARE_GROUPS: usize = 5;

impl Groups {
    /// The first `limit` visible groups after a name, in order.
    pub(crate) async fn page(
        &self,
        mut after: Option<GroupName>,
        limit: usize,
        is_visible: &(dyn Fn(&GroupName) -> bool + Sync),
    ) -> Result<Vec<GroupSummary>, GroupError> {
        let (mut page, mut count) =
            (Vec::new(), limit / limits::CONSUMER_OFFSETS_PARTITIONS as usize * 2 + SPARE_GROUPS);
        loop {
            let (mut found, end) = self.first_groups(after.as_ref(), count).await?;
            found.retain(|it| Some(&it.group) > after.as_ref() && end.as_ref().is_none_or(|end| it.group <= *end));
            found.sort_by(|a, b| a.group.cmp(&b.group));
            page.extend(found.into_iter().filter(|it| is_visible(&it.group)).take(limit - page.len()));
            if end.is_none() || page.len() == limit {
                return Ok(page);
            }
            // The client may see only few groups.
            (after, count) = (end, count.saturating_mul(4));
        }
    }

    /// At least the first `count` groups after a name of each coordinator, and the name up to which no group is missing. That is none
    /// if no later one is missing either.
    async fn first_groups(
        &self,
        after: Option<&GroupName>,
        count: usize,
    ) -> Result<(Vec<GroupSummary>, Option<GroupName>), GroupError> {
        if self.context.metadata.image().nodes.feature_level() < UPKEEP_LEVEL {
            return Ok((self.shards.summaries().await?.concat().await?, None));
        }
        let (mut found, mut ends) = (Vec::new(), Vec::new());
        let mut lists = self.shards.summaries_after(after.cloned(), count).await?;
        while let Some((_, list)) = lists.next().await {
            let list = list?;
            ends.extend(list.get(count - 1).map(|last| last.group.clone()));
            found.extend(list);
        }
        Ok((found, ends.into_iter().min()))
    }
}
