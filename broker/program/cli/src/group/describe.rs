//! The text of `levada group describe`: the state of a group, its members, and its lag.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use levada_api::{GroupDescription, GroupLag, GroupMember, MemberState, UncommittedLag};

use super::partitions_text;
use crate::output::{one_line, table, time_text};

/// The cell of a value that does not exist.
const NOTHING: &str = "-";

pub(super) fn text(group: &GroupDescription) -> String {
    let mut text = format!("group {}, {}, generation {}", group.group, group.state.as_str(), group.generation);
    text.extend(group.assignor.iter().map(|assignor| format!(", assignor {}", one_line(assignor.as_bytes()))));
    text.extend(group.assignor_config.iter().map(|config| format!(" with {}", one_line(config.as_str().as_bytes()))));
    text.extend(group.fallback.iter().map(|fallback| {
        let [assignor, reason] = [&fallback.assignor, &fallback.reason].map(|text| one_line(text.as_bytes()));
        let generation = fallback.generation;
        if group.classic.is_some() {
            format!("\nthe group's leader assigned the partitions in generation {generation}, not {assignor}: {reason}")
        } else {
            format!(
                "\nthe built-in assignor assigned the partitions in generation {generation}, because {assignor} failed: \
                 {reason}"
            )
        }
    }));
    text.extend(group.assignor_warning.iter().map(|warning| format!("\n{}", one_line(warning.as_bytes()))));
    if let Some(forecast) = &group.forecast {
        text += &format!("\n{}", one_line(forecast.text.as_bytes()));
    }
    text.push_str("\n\n");
    text.push_str(&members(&group.members));
    text.push_str("\n\n");
    text.push_str(&partitions(group));
    text
}

fn members(members: &[GroupMember]) -> String {
    if members.is_empty() {
        return "no members".to_owned();
    }
    let rows = members.iter().map(|member| {
        // Clients choose these names, so they may have control characters.
        let instance = member.instance_id.as_deref().map_or_else(|| NOTHING.to_owned(), |id| one_line(id.as_bytes()));
        let [assigned, revoked] = [&member.assignment, &member.revoked].map(|partitions| match partitions.as_slice() {
            [] => NOTHING.to_owned(),
            partitions => partitions_text(partitions),
        });
        let client = one_line(member.client.as_bytes());
        let state = member.state.as_str().to_owned();
        [member.member_id.clone(), instance, client, state, assigned, revoked]
    });
    let mut text = table(["MEMBER", "INSTANCE ID", "CLIENT", "STATE", "PARTITIONS", "REVOKED"], rows);
    if members.iter().any(|member| member.state == MemberState::Idle) {
        let assigned: usize = members.iter().map(|member| member.assignment.len()).sum();
        text.push_str("\nIdle members have no partitions, because ");
        text.push_str(if members.len() > assigned {
            "there are more members than partitions."
        } else {
            "the assignor has given them none."
        });
    }
    text
}

/// A partition that has a lag, an owner, or both.
#[derive(Default)]
struct Partition<'a> {
    offset: Option<&'a GroupLag>,
    uncommitted: Option<&'a UncommittedLag>,
    member: Option<&'a str>,
}

/// The partitions with their committed offsets and their members.
fn partitions(group: &GroupDescription) -> String {
    let mut all: BTreeMap<(&str, u32), Partition<'_>> = BTreeMap::new();
    for offset in &group.offsets {
        all.entry((&offset.topic, offset.partition)).or_default().offset = Some(offset);
    }
    for lag in &group.uncommitted {
        all.entry((&lag.topic, lag.partition)).or_default().uncommitted = Some(lag);
    }
    for member in &group.members {
        for owned in member.assignment.iter().chain(&member.revoked) {
            all.entry((&owned.topic, owned.partition)).or_default().member = Some(&member.member_id);
        }
    }
    if all.is_empty() {
        return "no committed offsets".to_owned();
    }
    let rows = all.into_iter().map(|((topic, partition), Partition { offset, uncommitted, member })| {
        let [committed, end, lag, lag_time, committed_at] = match (offset, uncommitted) {
            (Some(offset), _) => [
                offset.committed.to_string(),
                offset.high_watermark.to_string(),
                offset.lag.to_string(),
                offset.lag_ms.map_or_else(|| NOTHING.to_owned(), duration_text),
                time_text(offset.committed_at),
            ],
            (None, Some(lag)) => uncommitted_cells(lag),
            (None, None) => [NOTHING; 5].map(str::to_owned),
        };
        let partition = partition.to_string();
        let member = member.unwrap_or(NOTHING).to_owned();
        [topic.to_owned(), partition, committed, end, lag, lag_time, committed_at, member]
    });
    let mut text = table(["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "TIME LAG", "COMMITTED AT", "MEMBER"], rows);
    if group.uncommitted.iter().any(is_upper_bound) {
        text.push_str(
            "\nA lag with <= counts from the partition's first record, because the group's start is not known.",
        );
    }
    text
}

/// The cells from `COMMITTED` to `COMMITTED AT`.
fn uncommitted_cells(lag: &UncommittedLag) -> [String; 5] {
    let bound = if is_upper_bound(lag) { "<=" } else { "" };
    [
        NOTHING.to_owned(),
        lag.high_watermark.to_string(),
        format!("{bound}{}", lag.lag),
        lag.lag_ms.map_or_else(|| NOTHING.to_owned(), |ms| format!("{bound}{}", duration_text(ms))),
        "never".to_owned(),
    ]
}

fn is_upper_bound(lag: &UncommittedLag) -> bool {
    lag.start.is_none() && lag.lag > 0
}

/// A duration like `1h 2m 3s`, with milliseconds if it is below a minute.
fn duration_text(ms: u64) -> String {
    let ms = i64::try_from(ms).unwrap_or(i64::MAX);
    let ms = if ms < 60_000 { ms } else { ms / 1_000 * 1_000 };
    format!("{:#}", SignedDuration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::{duration_text, members, text};
    use levada_api::{
        AssignorFallback, ClassicGroup, Forecast, ForecastState, GroupDescription, GroupLag, GroupMember,
        GroupPartition, GroupState, MemberState, UncommittedLag,
    };

    fn member(id: &str, partitions: &[u32]) -> GroupMember {
        let assignment = partitions.iter().map(|index| GroupPartition { topic: "orders".into(), partition: *index });
        GroupMember {
            member_id: id.into(),
            instance_id: None,
            client: "curl/8\u{1b}[2J".into(),
            topics: vec!["orders".into()],
            assignment: assignment.collect(),
            revoked: Vec::new(),
            last_fetch_ago_ms: None,
            max_poll_interval_ms: None,
            state: if partitions.is_empty() { MemberState::Idle } else { MemberState::Stable },
        }
    }

    fn uncommitted(partition: u32, start: Option<u64>) -> UncommittedLag {
        UncommittedLag { topic: "orders".into(), partition, start, high_watermark: 7, lag: 7, lag_ms: Some(2_000) }
    }

    #[test]
    fn an_idle_member_is_not_explained_by_too_few_partitions_if_there_are_enough() {
        let text = members(&[member("m1", &[0]), member("m2", &[])]);
        assert!(text.ends_with("because there are more members than partitions."), "{text}");
        let text = members(&[member("m1", &[0, 1]), member("m2", &[])]);
        assert!(text.ends_with("because the assignor has given them none."), "{text}");
    }

    #[test]
    fn a_description_has_the_fallback_all_members_and_the_lag() {
        let fallback = AssignorFallback { generation: 4, assignor: "module:mine".into(), reason: "it trapped".into() };
        let offset = GroupLag {
            topic: "orders".into(),
            partition: 0,
            committed: 5,
            high_watermark: 9,
            lag: 4,
            lag_ms: Some(3_723_004),
            committed_at: 1_700_000_000_123,
        };
        let group = GroupDescription {
            group: "billing".into(),
            state: GroupState::Stable,
            generation: 4,
            assignor: Some("cooperative-sticky".into()),
            assignor_config: Some("{\"a\":1}".parse().expect("an object")),
            assignor_warning: None,
            classic: None,
            fallback: Some(fallback),
            members: vec![member("m1", &[0, 1]), member("m2", &[])],
            offsets: vec![offset],
            uncommitted: vec![uncommitted(2, Some(0)), uncommitted(3, None)],
            catch_up_ms: None,
            loss_in_ms: None,
            forecast: Some(Forecast { state: ForecastState::Known, text: "It never catches up.".into() }),
        };
        let classic = GroupDescription {
            classic: Some(ClassicGroup { protocol: "range".into(), module_obstacle: None }),
            assignor_warning: Some("the assignor range is not used".into()),
            ..group.clone()
        };
        let notes = "\nthe group's leader assigned the partitions in generation 4, not module:mine: it trapped\n\
                     the assignor range is not used\n";
        assert!(text(&classic).contains(notes), "{}", text(&classic));
        let text = text(&group);
        let expected = "\
group billing, stable, generation 4, assignor cooperative-sticky with {\"a\":1}
the built-in assignor assigned the partitions in generation 4, because module:mine failed: it trapped
It never catches up.

MEMBER  INSTANCE ID  CLIENT           STATE   PARTITIONS  REVOKED
m1      -            curl/8\\u{1b}[2J  stable  orders 0 1  -
m2      -            curl/8\\u{1b}[2J  idle    -           -
Idle members have no partitions, because the assignor has given them none.

TOPIC   PARTITION  COMMITTED  END  LAG  TIME LAG  COMMITTED AT              MEMBER
orders  0          5          9    4    1h 2m 3s  2023-11-14T22:13:20.123Z  m1
orders  1          -          -    -    -         -                         m1
orders  2          -          7    7    2s        never                     -
orders  3          -          7    <=7  <=2s      never                     -
A lag with <= counts from the partition's first record, because the group's start is not known.";
        assert_eq!(text, expected);
    }

    #[test]
    fn a_duration_has_the_usual_units() {
        assert_eq!([0, 1_500, 61_999].map(duration_text), ["0s", "1s 500ms", "1m 1s"]);
    }
}
