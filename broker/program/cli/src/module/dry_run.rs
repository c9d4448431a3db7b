//! `levada module test` runs a local module file on local records. It starts a broker in a temporary directory, so that
//! the module runs in the real host. `levada module dry-run` does the same with an uploaded version on a broker.

mod interpreter_cache;
mod with_processor;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use levada_api::{
    DryRunFault, DryRunMember, DryRunModule, DryRunOutput, DryRunTopic, ModuleDryRun, RulesByTopic, VerdictWord,
    WorldWord,
};
use levada_client::Client;
use levada_node::{NodeOptions, ServerOptions};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::TimeLimitArgs;
use super::file::ModuleFile;
use crate::failure::Usage;
use crate::host;
use crate::input::{RecordArgs, json_argument, parse_json, position, read_text, time};
use crate::output::{Printer, counted, json_line, note, one_line};
use interpreter_cache::InterpreterCache;

/// The name of the module in the temporary broker.
const NAME: &str = "module";
/// The worlds that run without a processor. Without `--world`, a module runs in the first one that it has.
const WORLDS: [WorldWord; 4] =
    [WorldWord::Transform, WorldWord::Partitioner, WorldWord::Aggregator, WorldWord::Assignor];
const NEEDS_PROCESSOR: &str = "a stateful module runs only in a processor, which has its keys and its clock; use \
                               `levada module test MODULE.wasm --processor DEFINITION.json`, or `levada processor dry-run`";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada module test module.wasm --world transform --file records.ndjson
  levada module test module.wasm --world transform --file records.ndjson --compare old.wasm
  levada module test module.wasm --world assignor --file group.json
  levada module test module.wasm --processor processor.json --file records.ndjson --until 2026-01-01T12:30:00Z
  echo '{\"n\":1}' | levada module test module.wasm --world transform --config '{\"field\":\"/n\"}'

The command prints the module's outputs. The module's log and its use of memory and time go to standard error. The exit code is 1 if the module \
fails, or (with --compare) if the outputs differ.

With --processor, a line can be a whole record: {\"topic\":\"bank\",\"key\":\"o1\",\"timestamp\":1000,\"value\":{}}. Its topic \
selects its source.")]
pub(crate) struct Test {
    /// A JavaScript file, or a `.wasm` file that is a component or a core module.
    module: PathBuf,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    limits: TimeLimitArgs,
    /// Also run this `.wasm` file on the same records, and compare the outputs.
    #[arg(long, value_name = "FILE")]
    compare: Option<PathBuf>,
    /// Run the processor that this file defines, with the `.wasm` file as its module. Stateful modules and windows
    /// require this flag.
    #[arg(long, value_name = "FILE", conflicts_with = "partitions")]
    processor: Option<PathBuf>,
    /// After the last record, advance stream time to this date or to these milliseconds since 1970, so that timers fire
    /// and windows close.
    #[arg(long, value_name = "TIME", requires = "processor", value_parser = time)]
    until: Option<u64>,
    /// The records of the processor's rules topics, as JSON or `@FILE`: `{"TOPIC":{"KEY":VALUE}}`. [default: no rules]
    #[arg(long, value_name = "JSON", requires = "processor", value_parser = json_argument::<RulesByTopic>)]
    rules: Option<RulesByTopic>,
    /// The `.wasm` file of another module that the processor uses. Can be repeated.
    #[arg(long = "module", value_name = "NAME=FILE", requires = "processor", value_parser = with_processor::module_file)]
    others: Vec<(String, PathBuf)>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada module dry-run strong-quakes --topic earthquakes --from tail:1000 --config '{\"at_least\":5}'
  levada module dry-run strong-quakes --topic earthquakes --of-version 2 --compare 1
  levada module dry-run strong-quakes --file records.ndjson

The command prints the module's outputs, and stores nothing. The module's log and its use of memory and time go to standard error. The exit code \
is 1 if the module fails, or (with --compare) if the outputs differ.")]
pub(crate) struct DryRun {
    /// Name of the module.
    name: String,
    /// Run this version instead of the active version.
    #[arg(long = "of-version", value_name = "VERSION")]
    number: Option<u32>,
    /// Run this JavaScript file instead, without uploading it. The module does not have to exist.
    #[arg(long, value_name = "FILE", conflicts_with = "number")]
    script: Option<PathBuf>,
    #[command(flatten)]
    input: InputArgs,
    /// Use stored records of this topic, the same number from each partition.
    #[arg(long, short, conflicts_with = "RecordArgs")]
    topic: Option<String>,
    /// Where to start in each partition: `earliest`, a date, `time:MS` (milliseconds since 1970) or `tail:N` (the last
    /// N records).
    #[arg(long, requires = "topic", default_value = "earliest", value_parser = position)]
    from: String,
    /// Maximum number of stored records to use, up to 10000.
    #[arg(long, short = 'n', value_name = "COUNT", requires = "topic")]
    max: Option<u64>,
    /// Also run this version on the same records, and compare the outputs.
    #[arg(long, value_name = "VERSION")]
    compare: Option<u32>,
}

/// What to run, and the input.
#[derive(Debug, Args)]
struct InputArgs {
    /// The kind of module: transform, partitioner, assignor or aggregator. The input consists of records, as for
    /// `levada produce`. An assignor takes one JSON object instead:
    /// `{"members":[{"member_id":"a"}],"topics":[{"topic":"orders","partitions":3}]}`. [default: the module's own kind;
    /// transform if it has several]
    #[arg(long, value_parser = world)]
    world: Option<WorldWord>,
    /// The module's config, as JSON or `@FILE`. It replaces the config in a processor's definition. [default: {}]
    #[arg(long, value_name = "JSON", value_parser = json_argument::<Box<RawValue>>)]
    config: Option<Box<RawValue>>,
    #[command(flatten)]
    records: RecordArgs,
    /// For a partitioner: the number of partitions.
    #[arg(long, value_name = "COUNT")]
    partitions: Option<u32>,
}

/// Runs a local file in a temporary broker.
pub(super) async fn test(command: Test, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    if let Some(path) = &command.processor {
        return with_processor::test(&command, path, printer).await;
    }
    let file = ModuleFile::read(&command.module)?;
    let other = command.compare.as_deref().map(ModuleFile::read).transpose()?;
    let report = in_temporary_broker(async |client| {
        let compare_with = match other {
            Some(other) => Some(other.upload(client, NAME, true).await?.0.version),
            None => None,
        };
        let (put, _) = file.upload(client, NAME, true).await?;
        if put.worlds == [WorldWord::Stateful] {
            return Err(Usage(NEEDS_PROCESSOR.to_owned()).into());
        }
        let own = WORLDS.into_iter().find(|world| put.worlds.contains(world));
        let request = command.input.with_lines(command.input.world.or(own).unwrap_or(WorldWord::Transform))?;
        command.limits.apply(client, NAME).await?;
        let version = Some(put.version);
        Ok(client.dry_run_module(NAME, &DryRunModule { version, compare_with, ..request }).await?)
    });
    print(&report.await?, printer)
}

/// Starts a broker for some requests, and deletes it.
async fn in_temporary_broker<T>(requests: impl AsyncFnOnce(&Client) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
    let cache = InterpreterCache::restore(&dir.path().join(host::FOLDER));
    let listen = "127.0.0.1:0".parse().expect("an address");
    let server = ServerOptions { listen, ..ServerOptions::default() };
    let mut options = NodeOptions { data_dir: dir.path().to_owned(), server, ..NodeOptions::default() };
    // This broker stores only the samples, and has no flags with which its user could lower a watermark.
    options.engine.watermarks = levada_node::Watermarks::OFF;
    let limits = host::Limits { is_for_dry_runs: true, time_max: host::ANY_TIME, ..host::Limits::default() };
    let mut server = levada_node::start_with_modules(options, move |data_dir| host::open(data_dir, &limits)).await?;
    let result = async {
        server.opened().await?;
        requests(&Client::new(&format!("http://{}", server.address()))?).await
    };
    let result = result.await;
    server.shutdown().await?;
    if let Some(cache) = cache {
        cache.save();
    }
    result
}

/// Runs an uploaded version on a broker.
pub(super) async fn run(command: DryRun, client: &Client, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    let script = command.script.as_deref().map(read_text).transpose()?;
    let world = match command.input.world {
        Some(world) => world,
        None => own_world(&command, script.as_deref(), client).await?,
    };
    let request = match command.topic {
        Some(topic) => DryRunModule {
            topic: Some(topic),
            from: Some(command.from),
            max_records: command.max,
            ..command.input.without_lines(world)?
        },
        None => command.input.with_lines(world)?,
    };
    let request = DryRunModule { version: command.number, script, compare_with: command.compare, ..request };
    print(&client.dry_run_module(&command.name, &request).await?, printer)
}

/// The first of [`WORLDS`] that the module has. Only the broker can evaluate a script, so this tries each with one
/// empty record.
async fn own_world(command: &DryRun, script: Option<&str>, client: &Client) -> anyhow::Result<WorldWord> {
    let [of_records @ .., assignor] = WORLDS;
    for world in of_records {
        let request = DryRunModule {
            version: command.number,
            script: script.map(str::to_owned),
            records: Some(to_raw_value(&json!([{ "value": null }]))?),
            partition_count: None,
            ..command.input.without_lines(world)?
        };
        let error = client.dry_run_module(&command.name, &request).await.err();
        let mut fields = error.iter().filter_map(|error| error.problem()).flat_map(|problem| &problem.errors);
        // The real run reports any other error.
        if !fields.any(|field| field.pointer == "/world") {
            return Ok(world);
        }
    }
    Ok(assignor)
}

impl InputArgs {
    /// The request without records.
    fn without_lines(&self, world: WorldWord) -> Result<DryRunModule, Usage> {
        if world == WorldWord::Stateful {
            return Err(Usage(NEEDS_PROCESSOR.to_owned()));
        }
        Ok(DryRunModule {
            world,
            version: None,
            script: None,
            config: self.config.clone(),
            records: None,
            members: None,
            topics: None,
            topic: None,
            from: None,
            max_records: None,
            partition_count: self.partitions,
            compare_with: None,
        })
    }

    /// The request with the input lines.
    fn with_lines(&self, world: WorldWord) -> anyhow::Result<DryRunModule> {
        let request = self.without_lines(world)?;
        if world == WorldWord::Assignor {
            let expected = "an assignor needs the input {\"members\":[…],\"topics\":[…]}";
            let group = parse_json(&read_text(self.records.path())?);
            let Input { members, topics } = group.map_err(|error| Usage(format!("{expected}: {error}")))?;
            return Ok(DryRunModule { members, topics, ..request });
        }
        let (lines, notes) = self.records.read_all(self.records.open()?)?;
        notes.into_iter().for_each(note);
        let records: Vec<_> = lines.into_iter().map(|(_, record)| record).collect();
        if records.is_empty() {
            return Err(Usage("no records in the input".to_owned()).into());
        }
        Ok(DryRunModule { records: Some(to_raw_value(&records)?), ..request })
    }
}

/// The input of an assignor.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Input {
    members: Option<Vec<DryRunMember>>,
    topics: Option<Vec<DryRunTopic>>,
}

/// Prints a report, and returns the exit code.
fn print(report: &ModuleDryRun, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    printer.result(report, text(report))?;
    for line in &report.logs {
        note(format!("{}: {}", line.level.as_str(), one_line(line.message.as_bytes())));
    }
    let inputs = if report.world == WorldWord::Assignor { "member" } else { "record" };
    note(format!(
        "{} in, {} out, {} instructions, {} bytes of memory, {} us",
        counted(report.inputs, inputs),
        report.outputs.len(),
        report.instructions,
        report.memory_peak_bytes,
        report.elapsed_us
    ));
    match &report.fault {
        Some(_) if !report.failed.is_empty() => note_failures(report),
        Some(fault) => note(format!("the module failed: {}", one_line(fault.as_bytes()))),
        None => {}
    }
    if report.compared.is_some() {
        note(match &report.differences[..] {
            [] => "the outputs are the same".to_owned(),
            all => {
                let numbers: Vec<_> =
                    all.iter().take(10).map(|difference| (difference.input + 1).to_string()).collect();
                let more = if all.len() > 10 { ", …" } else { "" };
                format!("the outputs differ for {}: {}{more}", counted(all.len() as u64, inputs), numbers.join(", "))
            }
        });
    }
    let is_ok = report.fault.is_none() && report.differences.is_empty();
    Ok(if is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Counts the records on which the module has failed, and apart from them those that the dry run has not reached.
fn note_failures(report: &ModuleDryRun) {
    let records = counted(report.inputs, "record");
    let stops: Vec<_> = report.failed.iter().filter_map(|fault| fault.stopped_by.as_ref()).collect();
    if let failed @ 1.. = report.failed.len() - stops.len() {
        note(format!("the module failed on {failed} of {records}"));
    }
    if let Some(cause) = stops.first() {
        note(format!("the dry run ended early, without {} of {records}: {}", stops.len(), one_line(cause.as_bytes())));
    }
}

/// A line for each output, and for each record that was rejected or failed.
fn text(report: &ModuleDryRun) -> String {
    let mut lines: Vec<_> = report.outputs.iter().map(output_text).collect();
    for verdict in report.verdicts.iter().flatten().filter(|verdict| verdict.verdict == VerdictWord::Reject) {
        let reason = one_line(verdict.reason.as_deref().unwrap_or_default().as_bytes());
        lines.push(format!("{}: rejected: {reason}", verdict.input + 1));
    }
    for DryRunFault { input, partition, offset, reason, .. } in &report.failed {
        let position =
            partition.zip(*offset).map(|(partition, offset)| format!(" (partition {partition} offset {offset})"));
        let reason = one_line(reason.as_bytes());
        lines.push(format!("{}: failed{}: {reason}", input + 1, position.unwrap_or_default()));
    }
    lines.join("\n")
}

/// The number of the input, and the record, partition or assignment that the module returned.
fn output_text(output: &DryRunOutput) -> String {
    let input = output.input.map_or_else(String::new, |input| format!("{}: ", input + 1));
    let json = output.record.as_ref().or(output.group.as_ref());
    let value = match (json, output.partition, &output.assignment) {
        (Some(json), ..) => json_line(json.get()),
        (_, Some(partition), _) => format!("partition {partition}"),
        (.., Some(partitions)) => {
            let partitions = partitions.iter().map(|partition| format!("{} {}", partition.topic, partition.partition));
            partitions.collect::<Vec<_>>().join(", ")
        }
        _ => String::new(),
    };
    let to = output.to.as_ref().map_or_else(String::new, |name| format!("to {name:?}: "));
    format!("{input}{to}{value}")
}

fn world(text: &str) -> Result<WorldWord, String> {
    let found = WorldWord::ALL.into_iter().find(|world| world.as_str() == text);
    found.ok_or_else(|| "expected transform, partitioner, assignor, aggregator or stateful".to_owned())
}
