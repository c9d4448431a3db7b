//! `levada processor`: creates, lists, describes, pauses, resets and deletes processors, and shows what one would do.

mod queries;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use levada_api::{Processor, ProcessorDocument, ProcessorDryRun, ProcessorStep, ProcessorTask, ResetProcessor};
use levada_client::Client;
use levada_model::CollectTree;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::confirmation::{Confirmation, Question};
use crate::dependents;
use crate::failure::Usage;
use crate::input::{json_argument, parse_json, position, read_text, time};
use crate::output::{self, Printer, counted, note, one_line, quoted_lines, table, time_text};

#[derive(Debug, Subcommand)]
pub(crate) enum ProcessorCommand {
    /// Create or replace a processor. A replaced processor keeps its positions and state.
    Put(Put),
    /// List all processors.
    List,
    /// Show whether a processor is running, with its positions and counters.
    Describe(ProcessorName),
    /// Show the values of a processor's windows, or each key's state and timer in a stateful module.
    State(queries::State),
    /// Show the records and modules that produced a window's value, and recompute the value.
    Explain(queries::Explain),
    /// Print a processor's log: errors, rejected and late records, and the log lines of its modules.
    Logs(queries::Logs),
    /// Pause a processor.
    Pause(ProcessorName),
    /// Resume a paused processor.
    Resume(ProcessorName),
    /// Transfer a processor to another principal, with whose permissions it then runs.
    SetOwner(SetOwner),
    /// Change the position of a paused processor, and discard its state.
    Reset(Reset),
    /// Delete a processor with its positions and its state.
    Delete(Delete),
    /// Show what a processor would write for stored records. Nothing is written.
    DryRun(DryRun),
}

#[derive(Debug, Args)]
pub(crate) struct ProcessorName {
    /// Name of the processor.
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct Put {
    /// Name of the processor.
    name: String,
    /// A JSON file with the definition, such as
    /// `{"sources":[{"topic":"orders"}],"sink":{"topic":"large-orders"},"steps":[]}`. `-` is standard input.
    file: PathBuf,
    /// First create any missing source, sink, output and rules topics, each with one partition.
    #[arg(long)]
    create_topics: bool,
}

#[derive(Debug, Args)]
pub(crate) struct DryRun {
    /// A JSON file with the definition, such as
    /// `{"sources":[{"topic":"orders"}],"sink":{"topic":"large-orders"},"steps":[]}`. `-` is standard input.
    file: PathBuf,
    /// Where to start in each partition: `earliest`, a date, `time:MS` (milliseconds since 1970) or `tail:N` (the last
    /// N records).
    #[arg(long, default_value = "earliest", value_parser = position)]
    from: String,
    /// Maximum number of records to read.
    #[arg(long, short = 'n', value_name = "RECORDS")]
    max: Option<u64>,
    /// After the last record, advance stream time to this date or to these milliseconds since 1970, so that timers fire
    /// and windows close.
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<u64>,
    /// Show only the rows that differ from this processor's rows. `-` marks the processor's row, and `+` the new row.
    #[arg(long, value_name = "PROCESSOR")]
    compare_with: Option<String>,
    /// Show only the rows that differ from the rows of the definition in this file.
    #[arg(long, value_name = "FILE", conflicts_with = "compare_with")]
    compare_with_file: Option<PathBuf>,
    /// Show only the rows that these rule changes would affect. Give the changes as JSON or `@FILE`:
    /// `{"TOPIC":{"KEY":VALUE,"OLD":null}}`. `-` marks the row with the current rules, and `+` the new row.
    #[arg(long, value_name = "JSON", conflicts_with_all = ["compare_with", "compare_with_file"], value_parser = json_argument::<Box<RawValue>>)]
    rules: Option<Box<RawValue>>,
}

#[derive(Debug, Args)]
pub(crate) struct SetOwner {
    /// Name of the processor.
    name: String,
    /// Name of the principal, or `operator`.
    owner: String,
}

#[derive(Debug, Args)]
pub(crate) struct Reset {
    /// Name of the processor.
    name: String,
    /// The new position in each partition: `earliest`, `latest`, a date, `time:MS` (milliseconds since 1970), `tail:N`
    /// (the last N records) or `offset:N`.
    #[arg(long, value_parser = position)]
    to: String,
    /// Only show the new positions, and how much state would be discarded.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the processor.
    name: String,
    /// Keep the positions and the state, so that a new processor with the same name resumes from them.
    #[arg(long)]
    keep_state: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(crate) async fn run(command: ProcessorCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        ProcessorCommand::Put(Put { name, file, create_topics }) => {
            let text = read_text(&file)?;
            if create_topics {
                create_missing_topics(client, &text).await?;
            }
            let (processor, is_new) = client.put_processor(&name, text).await?;
            let done = if is_new { "created" } else { "replaced" };
            printer.result(&processor, format!("{done} processor {name} (version {})", processor.version))?;
            warnings(&processor).for_each(|warning| note(format!("warning: {warning}")));
        }
        ProcessorCommand::List => list(&client.processors().await?, &mut printer)?,
        ProcessorCommand::Describe(ProcessorName { name }) => describe(&client.processor(&name).await?, &mut printer)?,
        ProcessorCommand::State(command) => queries::state(command, client, &mut printer).await?,
        ProcessorCommand::Explain(command) => queries::explain(command, client, &mut printer).await?,
        ProcessorCommand::Logs(command) => queries::logs(command, client, &mut printer).await?,
        ProcessorCommand::Pause(ProcessorName { name }) => {
            describe(&client.pause_processor(&name).await?, &mut printer)?
        }
        ProcessorCommand::Resume(ProcessorName { name }) => {
            describe(&client.resume_processor(&name).await?, &mut printer)?
        }
        ProcessorCommand::SetOwner(SetOwner { name, owner }) => {
            let processor = client.set_processor_owner(&name, &owner).await?;
            let mut text =
                format!("processor {name} has the permissions of {owner}, and is {}", processor.state.as_str());
            text.extend(processor.failure.iter().map(|failure| format!(": {}", one_line(failure.reason.as_bytes()))));
            printer.result(&processor, text)?;
        }
        ProcessorCommand::Reset(Reset { name, to, dry_run, confirmation }) => {
            if !dry_run {
                let text = format!("Reset processor {name}, and discard its positions and its state?");
                confirmation.ask(question(client, &name, text)).await?;
            }
            let reset = client.reset_processor(&name, &ResetProcessor { start: to, dry_run }).await?;
            printer.result(&reset, tasks(&reset.tasks))?;
            if reset.discarded_entries > 0 {
                let verb = if dry_run { "would discard" } else { "discarded" };
                note(format!("the reset {verb} {} of the state", counted(reset.discarded_entries, "entry")));
            }
            reset.warnings.iter().for_each(|warning| note(format!("warning: after the reset, {warning}")));
            if dry_run {
                note("the positions are unchanged (--dry-run)");
            }
        }
        ProcessorCommand::Delete(Delete { name, keep_state, confirmation }) => {
            let state = if keep_state { "" } else { " with its positions and its state" };
            confirmation.ask(question(client, &name, format!("Delete processor {name}{state}?"))).await?;
            client.delete_processor(&name, keep_state).await?;
            printer.result(&json!({ "deleted": name }), format!("deleted processor {name}"))?;
        }
        ProcessorCommand::DryRun(command) => dry_run(&command, client, &mut printer).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Adds the size of a processor's state, and the users of its sink, to a question.
async fn question(client: &Client, name: &str, text: String) -> anyhow::Result<Option<Question>> {
    let processor = client.processor(name).await?;
    let entries: u64 = processor.tasks.iter().map(|task| task.state_entries).sum();
    let mut details = Vec::new();
    if entries > 0 {
        details.push(format!("the processor's state has {}", counted(entries, "entry")));
    }
    details.extend(dependents::of_processor(client, &processor).await);
    Ok(Some(Question::new(text, details)))
}

async fn dry_run(command: &DryRun, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let text = read_text(&command.file)?;
    let other = command.compare_with_file.as_deref().map(read_text).transpose()?;
    let other = other.as_deref().or(command.compare_with.as_ref().map(|_| r#""active""#));
    let definition = with_options(&text, other, command);
    let definition = definition.map_err(|error| Usage(format!("{}: {error}", command.file.display())))?;
    let name = command.compare_with.as_deref().unwrap_or("dry-run");
    let report: ProcessorDryRun = client.dry_run_processor(name, definition).await?;
    output::dry_run::print(&report, &output::dry_run::lines(&report), printer, &|failed| {
        format!("{} partition {} offset {}", failed.topic, failed.partition, failed.offset).trim_start().to_owned()
    })?;
    if report.truncated {
        let or_earlier = if command.until.is_some() { ", or an earlier --until" } else { "" };
        note(format!(
            "the output is not complete, because the dry run reached a limit; try a smaller --max{or_earlier}"
        ));
    }
    Ok(())
}

/// Adds the options of a dry run to a definition. The rest of the JSON text is unchanged.
fn with_options(definition: &str, compare_with: Option<&str>, command: &DryRun) -> Result<String, String> {
    let object: Box<RawValue> = parse_json(definition).map_err(|error| error.to_string())?;
    let fields = object.get().strip_circumfix('{', '}');
    let fields = fields.ok_or("expected a JSON object")?;
    let mut text = format!("{{\"from\":{}", json!(command.from));
    text.extend(command.max.map(|max| format!(",\"max_records\":{max}")));
    text.extend(command.until.map(|until| format!(",\"until\":{until}")));
    text.extend(compare_with.map(|other| format!(",\"compare_with\":{other}")));
    text.extend(command.rules.iter().map(|rules| format!(",\"rules\":{rules}")));
    if !fields.trim().is_empty() {
        text += &format!(",{fields}");
    }
    text.push('}');
    Ok(text)
}

/// The topics that must exist before a document can run, each with the settings that it needs. The broker creates the
/// topics for dead letters.
pub(crate) fn topics_of(document: &ProcessorDocument) -> BTreeMap<&String, BTreeMap<String, Value>> {
    let mut topics: BTreeSet<_> = document.sources.iter().map(|source| &source.topic).collect_tree();
    topics.insert(&document.sink.topic);
    topics.extend(document.late.iter().map(|late| &late.topic));
    topics.extend(document.stateful.iter().flat_map(|part| part.outputs.values()).map(|output| &output.topic));
    for step in &document.steps {
        if let ProcessorStep::Transform(step) = step {
            topics.extend(step.outputs.values().map(|output| &output.topic));
        }
    }
    let compacted = BTreeMap::from([("cleanup.policy".to_owned(), json!("compact"))]);
    let mut settings: BTreeMap<_, _> = topics.into_iter().map(|topic| (topic, BTreeMap::new())).collect_tree();
    settings.extend(rules_topics_of(document).into_iter().map(|topic| (topic, compacted.clone())));
    settings
}

/// The topics with the rules of a document's modules.
pub(crate) fn rules_topics_of(document: &ProcessorDocument) -> BTreeSet<&String> {
    let mut lists = vec![&document.steps];
    lists.extend(document.inputs.iter().map(|input| &input.steps));
    lists.extend(document.after.iter().map(|after| &after.steps));
    for side in document.join.iter().flat_map(|join| [&join.left, &join.right]) {
        lists.extend(side.inputs.iter().map(|input| &input.steps).chain([&side.steps]));
    }
    let of_steps = lists.into_iter().flatten().filter_map(|step| match step {
        ProcessorStep::Transform(step) => step.rules_topic.as_ref(),
        _ => None,
    });
    of_steps.chain(document.stateful.iter().flat_map(|part| &part.rules_topic)).collect_tree()
}

async fn create_missing_topics(client: &Client, text: &str) -> anyhow::Result<()> {
    // The broker says best what is wrong with a document.
    let Ok(document) = text.parse() else { return Ok(()) };
    let existing: BTreeSet<_> = client.topics().await?.into_iter().map(|topic| topic.name).collect_tree();
    let mut missing = topics_of(&document);
    missing.retain(|topic, _| !existing.contains(*topic));
    for (topic, settings) in missing {
        client.create_topic(topic, 1, settings).await?;
        note(format!("created topic {topic}"));
    }
    Ok(())
}

fn list(processors: &[Processor], printer: &mut Printer) -> anyhow::Result<()> {
    if processors.is_empty() {
        return Ok(printer.list(processors, "no processors")?);
    }
    let rows = processors.iter().map(|processor| {
        let lag: u64 = processor.tasks.iter().map(|task| task.lag).sum();
        let name = processor.name.clone();
        let state = processor.state.as_str().to_owned();
        [name, state, processor.version.to_string(), lag.to_string()]
    });
    printer.list(processors, table(["PROCESSOR", "STATE", "VERSION", "LAG"], rows))?;
    for Processor { name, .. } in processors.iter().filter(|processor| warnings(processor).next().is_some()) {
        note(format!("{name} has a warning: see `levada processor describe {name}`"));
    }
    Ok(())
}

fn describe(processor: &Processor, printer: &mut Printer) -> anyhow::Result<()> {
    let mut text = format!("{} is {}", processor.name, processor.state.as_str());
    if let Some(failure) = &processor.failure {
        text.push_str(&format!(": {}", one_line(failure.reason.as_bytes())));
        if let (Some(topic), Some(partition), Some(offset)) = (&failure.topic, failure.partition, failure.offset) {
            text.push_str(&format!(" (topic {topic}, partition {partition}, offset {offset})"));
        }
    }
    text.extend(
        processor.rebuild.iter().map(|rebuild| format!("\nrebuild: {}", one_line(rebuild.to_string().as_bytes()))),
    );
    text.extend(warnings(processor).map(|warning| format!("\nwarning: {}", one_line(warning.as_bytes()))));
    if !processor.tasks.is_empty()
        && let Some(forecast) = &processor.forecast
    {
        text += &format!("\n{}", one_line(forecast.text.as_bytes()));
    }
    let entries: u64 = processor.tasks.iter().map(|task| task.state_entries).sum();
    let bytes: u64 = processor.tasks.iter().map(|task| task.state_bytes).sum();
    if entries > 0 {
        text += &format!("\nits state has {} in {}", counted(entries, "entry"), counted(bytes, "byte"));
    }
    let evicted: u64 = processor.tasks.iter().map(|task| task.evicted_bytes).sum();
    if evicted > 0 {
        text += &format!(" of memory; {evicted} more were moved to disk");
    }
    let file_bytes: u64 = processor.tasks.iter().map(|task| task.file_bytes).sum();
    if file_bytes > 0 {
        text += &format!("\nits state files have {file_bytes} bytes");
    }
    let restored: u64 = processor.tasks.iter().map(|task| task.restored_bytes).sum();
    if restored > 0 {
        text += &format!("\nits tasks read {restored} bytes of the changelog at their last start");
    }
    let not_numbers: u64 = processor.tasks.iter().map(|task| task.not_numbers).sum();
    if not_numbers > 0 {
        text += &format!("\n{} had no number for the aggregate", counted(not_numbers, "record"));
    }
    let unsorted: u64 = processor.tasks.iter().map(|task| task.unsorted).sum();
    if unsorted > 0 {
        text += &format!("\nrecords that came too late to be sorted: {unsorted}");
    }
    let failed: u64 = processor.tasks.iter().map(|task| task.failed_expressions).sum();
    if failed > 0 {
        text += &format!("\nexpressions that failed and gave NULL: {failed}");
    }
    if let Some(query) = &processor.query {
        if query.stages.len() > 1 {
            text += &format!("\nits query has the stages {}", query.stages.join(", "));
        }
        text.extend(["\n\n", &quoted_lines(&query.statement)]);
    }
    Ok(printer.result(processor, format!("{text}\n\n{}", tasks(&processor.tasks)))?)
}

fn warnings(processor: &Processor) -> impl Iterator<Item = &String> {
    processor.warning.iter().chain(&processor.omissions)
}

fn tasks(tasks: &[ProcessorTask]) -> String {
    let headings = ["TOPIC", "PARTITION", "POSITION", "LAG", "IN", "OUT", "SKIPPED", "ERRORS", "LATE", "STREAM TIME"];
    let rows = tasks.iter().map(|task| {
        let numbers = [task.position, task.lag, task.records_in, task.records_out, task.skipped, task.errors];
        let [position, lag, records_in, records_out, skipped, errors] = numbers.map(|number| number.to_string());
        let stream_time = task.stream_time.map_or_else(|| "-".to_owned(), time_text);
        let partition = task.partition.to_string();
        let late = task.dropped_late.to_string();
        [task.topic.clone(), partition, position, lag, records_in, records_out, skipped, errors, late, stream_time]
    });
    let waiting = tasks.iter().filter_map(|task| {
        let waiting = task.waiting.as_ref()?;
        let at = waiting.offset.map_or_else(String::new, |offset| format!(" offset {offset}"));
        let attempts =
            waiting.attempts.map_or_else(String::new, |attempts| format!(" ({})", counted(attempts.into(), "attempt")));
        let reason = one_line(waiting.reason.as_bytes());
        Some(format!("\n{} partition {}{at} waits: {reason}{attempts}", task.topic, task.partition))
    });
    let standbys = tasks.iter().filter(|task| !task.standbys.is_empty()).map(|task| {
        let nodes: Vec<_> = task
            .standbys
            .iter()
            .map(|standby| format!("node {} ({} bytes behind)", standby.node, standby.lag_bytes))
            .collect();
        format!("\n{} partition {} has standbys: {}", task.topic, task.partition, nodes.join(", "))
    });
    table(headings, rows) + &standbys.chain(waiting).collect::<String>()
}
