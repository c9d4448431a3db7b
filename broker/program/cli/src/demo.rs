//! `levada serve --demo`: writes a real feed to a topic again and again, slowly enough to watch, so that a new user has
//! live data.
//!
//! The broker sets the timestamps of the records. Each repetition of the feed adds a week to all event times (`time`,
//! `updated`), so that event time continues and records are as late as they really were. After a restart it continues
//! after the topic's last record.

mod processors;
mod queue;

use std::time::Duration;

use anyhow::Context as _;
use levada_api::ErrorCode;
use levada_client::{AcksWord, Client, NewRecord, Record};
use tokio::time::{Instant, MissedTickBehavior};
use tracing::{info, warn};

/// The feed. `data/README.md` names its source.
const FEED: &str = include_str!("../data/earthquakes.ndjson");
/// What each repetition adds to the event times. The feed is two hours shorter than a week.
const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// The topic of the demo.
pub(crate) const TOPIC: &str = "earthquakes";
const PARTITIONS: u32 = 3;
/// Records that a new topic gets at once, so that the first read returns some. Strong earthquakes are among them.
const FIRST_RECORDS: usize = 100;
/// Records per request if there is no pause between them.
const UNPACED_BATCH: usize = 500;

/// A position in the repeated feed. Both numbers count from 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FeedPosition {
    repetition: i64,
    line: usize,
}

impl FeedPosition {
    /// The position of a line in this repetition. The next repetition begins after the last line.
    fn at_line(self, line: usize, lines: &[&str]) -> Self {
        if line < lines.len() { Self { line, ..self } } else { Self { repetition: self.repetition + 1, line: 0 } }
    }
}

/// Creates the topic with its first records, or finds the position after its last record. A failure is logged, and
/// [`run`] tries again.
pub(crate) async fn begin(client: &Client) -> Option<FeedPosition> {
    let begun = start(client, &FEED.lines().collect::<Vec<_>>()).await;
    begun.inspect_err(|error| warn!(error = format!("{error:#}"), "the demo cannot write its first records")).ok()
}

/// Writes the feed from `position` on, with `pace` between two records. It never ends.
pub(crate) async fn run(client: Client, pace: Duration, position: Option<FeedPosition>) {
    // The feed does not wait until the modules are compiled.
    tokio::join!(put_processors(&client), queue::run(&client), write_feed(&client, pace, position));
}

async fn put_processors(client: &Client) {
    if let Err(error) = processors::put_built_in(client).await {
        warn!(error = format!("{error:#}"), "the demo cannot create its processor");
    }
    if let Err(error) = processors::put_avro(client).await {
        warn!(error = format!("{error:#}"), "the demo cannot create its topic with a schema");
    }
    if let Err(error) = processors::put_queries(client).await {
        warn!(error = format!("{error:#}"), "the demo cannot create its queries");
    }
    // A broker may not run any modules.
    if let Err(error) = put_examples(client).await {
        warn!(error = format!("{error:#}"), "the demo cannot use its modules");
    }
}

async fn write_feed(client: &Client, pace: Duration, mut position: Option<FeedPosition>) {
    let lines: Vec<&str> = FEED.lines().collect();
    loop {
        // The broker may be shutting down, or its disk may have failed.
        let Err(error) = replay(client, &lines, &mut position, pace).await;
        warn!(error = format!("{error:#}"), "the demo waits 5 s after an error");
        tokio::time::sleep_until(Instant::now() + Duration::from_secs(5)).await;
    }
}

/// Uploads the example modules, and creates the processors that use them. Modules that exist do not change.
#[cfg(feature = "examples")]
async fn put_examples(client: &Client) -> anyhow::Result<()> {
    anyhow::ensure!(
        !levada_examples::examples().is_empty(),
        "this binary was built without them; run `rustup target add wasm32-unknown-unknown`, and build or install it again"
    );
    // Each module takes a while to compile, so the processors wait only for their own.
    let (used, others): (Vec<_>, Vec<_>) =
        levada_examples::examples().iter().partition(|example| processors::MODULES.contains(&example.name));
    upload(client, &used).await?;
    let created = processors::put_with_modules(client).await;
    upload(client, &others).await.and(created)
}

#[cfg(feature = "examples")]
async fn upload(client: &Client, examples: &[&levada_examples::Example]) -> anyhow::Result<()> {
    for example in examples {
        let wasm = bytes::Bytes::from_static(example.wasm);
        let (put, is_new) =
            client.put_module(example.name, wasm, false).await.context("uploading the example modules")?;
        if is_new {
            info!(module = put.name, version = put.version, "uploaded an example module");
        }
    }
    Ok(())
}

/// Does nothing, because this build has no example modules.
#[cfg(not(feature = "examples"))]
async fn put_examples(_: &Client) -> anyhow::Result<()> {
    Ok(())
}

async fn replay(
    client: &Client,
    lines: &[&str],
    position: &mut Option<FeedPosition>,
    pace: Duration,
) -> anyhow::Result<!> {
    let mut next = match *position {
        Some(position) => position,
        None => start(client, lines).await?,
    };
    info!(topic = TOPIC, repetition = next.repetition + 1, line = next.line + 1, "the demo writes its feed");
    let batch = if pace.is_zero() { UNPACED_BATCH } else { 1 };
    let mut ticks = tokio::time::interval(pace.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let end = (next.line + batch).min(lines.len());
        store(client, &lines[next.line..end], next.repetition).await?;
        next = next.at_line(end, lines);
        *position = Some(next);
    }
}

async fn store(client: &Client, lines: &[&str], repetition: i64) -> anyhow::Result<()> {
    let records: Vec<_> = lines.iter().map(|line| record(line, repetition)).collect::<Result<_, _>>()?;
    client.produce(TOPIC, &records, AcksWord::All).await?;
    Ok(())
}

/// Creates the topic with its first records, or finds the position after its last record.
async fn start(client: &Client, lines: &[&str]) -> anyhow::Result<FeedPosition> {
    match client.create_topic(TOPIC, PARTITIONS, Default::default()).await {
        Ok(_) => {
            store(client, &lines[..FIRST_RECORDS], 0).await?;
            return Ok(FeedPosition { repetition: 0, line: FIRST_RECORDS });
        }
        Err(error) if error.has_code(ErrorCode::TopicExists) => {}
        Err(error) => return Err(error).context("creating the topic of the demo"),
    }
    let newest = client.fetch_topic(TOPIC, "tail:1", None, 0).await?;
    let last = newest.records.iter().filter_map(|record| position_of(record, lines)).max();
    Ok(last.map_or_else(FeedPosition::default, |last| last.at_line(last.line + 1, lines)))
}

fn record(line: &str, repetition: i64) -> anyhow::Result<NewRecord> {
    let text = add_to_times(line, repetition * WEEK_MS).with_context(|| format!("in the feed's line {line}"))?;
    let id = id_of(line).with_context(|| format!("no id in the feed's line {line}"))?;
    Ok(NewRecord::json(text)?.with_key(id.to_owned()))
}

/// The line with `ms` added to `time` and `updated`. All other bytes are unchanged.
fn add_to_times(line: &str, ms: i64) -> Option<String> {
    let mut text = line.to_owned();
    for name in ["\"time\":", "\"updated\":"] {
        let (start, end) = number_after(&text, name)?;
        let time = text[start..end].parse::<i64>().ok()? + ms;
        text.replace_range(start..end, &time.to_string());
    }
    Some(text)
}

fn number_after(text: &str, name: &str) -> Option<(usize, usize)> {
    let start = text.find(name)? + name.len();
    let digits = text[start..].bytes().take_while(u8::is_ascii_digit).count();
    Some((start, start + digits))
}

/// The time of a report's last update.
fn updated(line: &str) -> Option<i64> {
    let (start, end) = number_after(line, "\"updated\":")?;
    line[start..end].parse().ok()
}

fn id_of(line: &str) -> Option<&str> {
    let start = line.find("\"id\":\"")? + "\"id\":\"".len();
    line[start..].split('"').next()
}

/// The position of a record in the feed. None if it is not from the feed.
fn position_of(record: &Record, lines: &[&str]) -> Option<FeedPosition> {
    let text = std::str::from_utf8(record.value.as_deref()?).ok()?;
    let id = id_of(text)?;
    let line = lines.iter().position(|line| id_of(line) == Some(id))?;
    let repetition = (updated(text)? - updated(lines[line])?) / WEEK_MS;
    (add_to_times(lines[line], repetition * WEEK_MS)? == text).then_some(FeedPosition { repetition, line })
}

#[cfg(test)]
mod tests {
    use super::{FEED, FIRST_RECORDS, WEEK_MS, add_to_times, id_of, updated};

    #[test]
    fn a_repetition_changes_both_times_and_no_other_byte() {
        for line in FEED.lines() {
            assert_eq!(add_to_times(line, 0).as_deref(), Some(line));
            let later = add_to_times(line, WEEK_MS).expect("every line has both times");
            assert_ne!(later, line);
            assert_eq!(add_to_times(&later, -WEEK_MS).as_deref(), Some(line));
            assert!(id_of(line).is_some_and(|id| !id.is_empty()));
        }
    }

    #[test]
    fn a_strong_earthquake_is_among_the_first_records() {
        let is_strong = FEED.lines().take(FIRST_RECORDS).any(|line| {
            let quake: serde_json::Value = serde_json::from_str(line).expect("every line is JSON");
            quake["magnitude"].as_f64() >= Some(5.0)
        });
        assert!(is_strong);
    }

    #[test]
    fn the_feed_is_shorter_than_a_week_so_that_its_times_never_go_back() {
        let times: Vec<i64> = FEED.lines().map(|line| updated(line).expect("every line has it")).collect();
        assert!(times.is_sorted());
        assert!(times[0] + WEEK_MS > times[times.len() - 1]);
    }
}
