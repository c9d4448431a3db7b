//! Computes the windows of a feed from their definition, without any code of the broker.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::Window;

/// What a processor must compute from a feed.
pub(super) struct Expected {
    /// A record counts once for each window that it is too late for.
    pub(super) late: u64,
    /// The number of records in each window, or the mean of their numbers.
    pub(super) windows: BTreeMap<Window, f64>,
}

/// The `window` of a processor's document.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Shape {
    #[serde(alias = "tumbling")]
    Hopping {
        size_ms: i64,
        advance_ms: Option<i64>,
        #[serde(default)]
        grace_ms: i64,
    },
    Session {
        gap_ms: i64,
        #[serde(default)]
        grace_ms: i64,
    },
}

/// The windows of one key, by their start and end, each with the numbers of its records.
type Group = BTreeMap<(i64, i64), Vec<f64>>;

/// Computes what the processor with this document gives. `feed` has one JSON object on each line, in order of arrival.
/// The aggregate is the mean if the document has `avg`, and otherwise the count.
pub(super) fn compute_windows(feed: &str, document: &Value) -> Expected {
    let shape = Shape::deserialize(&document["window"]).expect("a window");
    let averaged = document["aggregate"].get("avg");
    let mut groups = BTreeMap::<String, Group>::new();
    let mut stream_time = 0;
    let mut late = 0;
    for line in feed.lines() {
        let record: Value = serde_json::from_str(line).expect("JSON");
        let time = field(&record, &document["timestamp"]).as_i64().expect("a time");
        let key = field(&record, &document["group_by"]).as_str().expect("a key");
        let number = averaged.map_or(1.0, |selector| field(&record, selector).as_f64().expect("a number"));
        stream_time = time.max(stream_time);
        late += shape.add_record(groups.entry(key.to_owned()).or_default(), time, number, stream_time);
    }

    let mut windows = BTreeMap::new();
    for (key, group) in groups {
        for ((start, end), numbers) in group {
            let sum: f64 = numbers.iter().sum();
            let value = if averaged.is_some() { sum / numbers.len() as f64 } else { sum };
            windows.insert((key.clone(), start, end), value);
        }
    }
    Expected { late, windows }
}

impl Shape {
    /// Adds a record to the windows of its key. Returns for how many windows the record is late.
    fn add_record(self, group: &mut Group, time: i64, number: f64, stream_time: i64) -> u64 {
        match self {
            Self::Hopping { size_ms, advance_ms, grace_ms } => {
                let advance_ms = advance_ms.unwrap_or(size_ms);
                let mut late = 0;
                let mut start = time - time % advance_ms;
                while start >= 0 && start + size_ms > time {
                    if start + size_ms + grace_ms <= stream_time {
                        late += 1;
                    } else {
                        group.entry((start, start + size_ms)).or_default().push(number);
                    }
                    start -= advance_ms;
                }
                late
            }
            Self::Session { gap_ms, grace_ms } => {
                let oldest_open_end = stream_time - grace_ms - gap_ms;
                let open = group.keys().copied().filter(|(_, end)| *end >= oldest_open_end);
                let near: Vec<_> =
                    open.filter(|(start, end)| (start - gap_ms..=end + gap_ms).contains(&time)).collect();
                let start = near.iter().map(|(start, _)| *start).fold(time, i64::min);
                let end = near.iter().map(|(_, end)| *end).fold(time, i64::max);
                if end < oldest_open_end {
                    return 1;
                }
                let merged = near.iter().filter_map(|bounds| group.remove(bounds)).flatten().chain([number]).collect();
                group.insert((start, end), merged);
                0
            }
        }
    }
}

/// The field of a record that a selector such as `{"json":"/time"}` names.
fn field<'a>(record: &'a Value, selector: &Value) -> &'a Value {
    record.pointer(selector["json"].as_str().expect("a pointer")).expect("each record has the field")
}
