//! `levada processor state`, `explain` and `logs`.

use clap::Args;
use levada_api::{ProcessorDocument, StateEntry, WindowExplanation};
use levada_client::{Client, StateQuery};
use tokio::time::interval;

use crate::input::time;
use crate::module::POLL_INTERVAL;
use crate::output::{Format, Printer, counted, note, one_line, table, time_text};

#[derive(Debug, Args)]
pub(crate) struct State {
    /// Name of the processor.
    name: String,
    /// Show only this group key.
    #[arg(long, short)]
    key: Option<String>,
    /// Show only keys with this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Show only this key and the keys after it.
    #[arg(long, value_name = "KEY")]
    key_from: Option<String>,
    /// Show only the keys before this key.
    #[arg(long, value_name = "KEY")]
    key_to: Option<String>,
    /// Show only windows that start at or after this time: a date, or milliseconds since 1970.
    #[arg(long, value_name = "TIME", value_parser = time)]
    from: Option<u64>,
    /// Show only windows that start at or before this time.
    #[arg(long, value_name = "TIME", value_parser = time)]
    to: Option<u64>,
    /// Show only open windows.
    #[arg(long, conflicts_with = "closed")]
    open: bool,
    /// Show only closed windows.
    #[arg(long)]
    closed: bool,
    /// Show the largest values first, up to 1000 of them.
    #[arg(long)]
    largest: bool,
    /// Maximum number of entries to show.
    #[arg(long, short = 'n', value_name = "ENTRIES", default_value_t = 1000)]
    max: usize,
}

#[derive(Debug, Args)]
pub(crate) struct Explain {
    /// Name of the processor.
    name: String,
    /// The group key.
    #[arg(long, short)]
    key: String,
    /// The start of the window, as `levada processor state` shows it. Omit this flag for a processor without windows.
    #[arg(long, value_name = "TIME", value_parser = time)]
    window_start: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct Logs {
    /// Name of the processor.
    name: String,
    /// Keep printing new lines until you press Ctrl-C.
    #[arg(long, short)]
    follow: bool,
}

pub(super) async fn state(command: State, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let State { name, key, prefix, key_from, key_to, from, to, open, closed, largest, max } = command;
    let open = (open || closed).then_some(open);
    let order = largest.then_some("largest");
    let mut query = StateQuery { key, prefix, key_from, key_to, from, to, open, order, limit: None, cursor: None };
    let mut entries = Vec::new();
    while entries.len() < max {
        query.limit = Some(max - entries.len());
        let page = client.processor_state(&name, &query).await?;
        if query.cursor.is_none() {
            page.omissions.iter().for_each(|omission| note(format!("warning: {omission}")));
        }
        entries.extend(page.entries);
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            break;
        }
    }
    if entries.is_empty() {
        return Ok(printer.list(&entries, "no entries")?);
    }
    let has_timers = printer.format() == Format::Text && is_stateful(&name, &entries, client).await;
    printer.list(&entries, if has_timers { keys_table(&entries) } else { windows_table(&entries) })?;
    if query.cursor.is_some() {
        note(format!("the list stops after {}; select fewer, or raise --max", counted(max as u64, "entry")));
    }
    Ok(())
}

pub(super) async fn explain(command: Explain, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let explained = client.explain_window(&command.name, &command.key, command.window_start).await?;
    printer.result(&explained, explanation_text(&explained))?;
    explained.omissions.iter().for_each(|omission| note(format!("warning: {omission}")));
    if explained.truncated {
        note("the list is not complete, because there are too many records to read or to show");
    }
    if explained.expired {
        note("the list is not complete, because some records are deleted");
    }
    Ok(())
}

pub(super) async fn logs(command: Logs, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let mut next = 0;
    let mut dropped = 0;
    let mut ticks = interval(POLL_INTERVAL);
    let is_text = printer.format() == Format::Text;
    loop {
        ticks.tick().await;
        let page = client.processor_logs(&command.name, next).await?;
        // The broker has restarted.
        if page.next < next {
            (next, dropped) = (0, 0);
            continue;
        }
        if page.dropped > dropped {
            let missing = counted(page.dropped - dropped, "line");
            note(format!("the log lacks {missing}, because the broker keeps only the newest"));
        }
        (next, dropped) = (page.next, page.dropped);
        for line in &page.lines {
            if is_text {
                let level = line.level.as_str().to_uppercase();
                let message = one_line(line.message.as_bytes());
                printer.line(format!("{} {level} {message}", time_text(line.timestamp)))?;
            } else {
                printer.serialized_item(line)?;
            }
        }
        if !command.follow {
            if is_text && page.lines.is_empty() {
                note(format!("the log of {} is empty", command.name));
            }
            return Ok(if is_text { printer.flush() } else { printer.end_items() }?);
        }
        printer.flush()?;
    }
}

/// Whether these are the entries of a stateful module. Without timers, they look like those of a running aggregate.
async fn is_stateful(name: &str, entries: &[StateEntry], client: &Client) -> bool {
    if entries.iter().any(|entry| entry.timer.is_some()) {
        return true;
    }
    let Ok(processor) = client.processor(name).await else { return false };
    processor.document.get().parse::<ProcessorDocument>().is_ok_and(|document| document.stateful.is_some())
}

fn keys_table(entries: &[StateEntry]) -> String {
    let rows = entries.iter().map(|entry| {
        [entry.key.clone(), entry.timer.map_or_else(|| "-".to_owned(), time_text), entry.value.get().to_owned()]
    });
    table(["KEY", "TIMER", "VALUE"], rows)
}

fn windows_table(entries: &[StateEntry]) -> String {
    let rows = entries.iter().map(|entry| {
        let start = entry.window_start.map_or_else(|| "-".to_owned(), |start| start.to_string());
        let [from, to] = [entry.window_start, entry.window_end].map(|ms| ms.map_or_else(|| "-".to_owned(), time_text));
        let value = one_line(entry.error.as_deref().unwrap_or(entry.value.get()).as_bytes());
        [one_line(entry.key.as_bytes()), start, from, to, open_text(entry.open).to_owned(), value]
    });
    table(["KEY", "WINDOW START", "FROM", "TO", "STATE", "VALUE"], rows)
}

fn explanation_text(explained: &WindowExplanation) -> String {
    let [key, value, recomputed] =
        [&explained.key, explained.value.get(), explained.recomputed.get()].map(|text| one_line(text.as_bytes()));
    let window = explained.window_start.zip(explained.window_end).map_or_else(String::new, |(start, end)| {
        format!(" from {} to {} ({})", time_text(start), time_text(end), open_text(explained.open))
    });
    let verdict = match explained.matches {
        Some(true) => "the same",
        Some(false) => "different",
        None => "from a part of the records",
    };
    let mut text = format!("{key}{window}: {value}\ncomputed again: {recomputed} ({verdict})\n");
    text.extend(explained.modules.iter().map(|used| format!("module {} {}\n", used.module, used.digest)));
    let rows = explained.offsets.iter().map(|record| {
        [record.topic.clone(), record.partition.to_string(), record.offset.to_string(), time_text(record.time)]
    });
    format!("{text}\n{}", table(["TOPIC", "PARTITION", "OFFSET", "EVENT TIME"], rows))
}

fn open_text(open: bool) -> &'static str {
    if open { "open" } else { "closed" }
}
