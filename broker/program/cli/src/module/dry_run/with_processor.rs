//! `levada module test --processor`: the dry run of a processor's document, with local files for its modules and local
//! records in its sources. Each topic has one partition. Not here: the temporary broker.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail};
use levada_api::{ProcessorDocument, ProcessorDryRun, ProcessorSource, ProcessorStep, WorldWord};
use levada_client::{Client, ClientError, NewRecord, NewValue, Producer, ProducerOptions};
use levada_model::CollectTree;
use levada_model::limits::{DRY_RUN_BYTES_MAX, DRY_RUN_RECORDS_MAX, JSON_INTEGER_MAX, MESSAGE_BYTES_CEILING};
use serde::de::IgnoredAny;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::{Test, in_temporary_broker};
use crate::failure::Usage;
use crate::input::{LineRecord, RecordArgs, STDIN, parse_json, read_text};
use crate::module::file::ModuleFile;
use crate::output::{Printer, dry_run, note};
use crate::processor::{rules_topics_of, topics_of};

/// The records of each source topic, in the order of the input.
type Sources = BTreeMap<String, Vec<LineRecord>>;

/// A part of a document that names a module.
struct ModuleUse<'a> {
    world: WorldWord,
    module: &'a mut String,
    config: &'a mut Option<Box<RawValue>>,
}

/// Runs the document in the file `path`.
pub(super) async fn test(command: &Test, path: &Path, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    if path == Path::new(STDIN) && command.input.records.is_stdin() {
        return Err(
            Usage("standard input cannot have both the definition and the records; add --file".to_owned()).into()
        );
    }
    let in_file = |error: anyhow::Error| Usage(format!("{}: {error:#}", path.display()));
    let mut document = parse_document(&read_text(path)?).map_err(in_file)?;
    let name = prepare(&mut document, command).map_err(in_file)?;
    let mut files = vec![(&name, &command.module)];
    files.extend(command.others.iter().map(|(name, file)| (name, file)));
    let files: Vec<_> = files
        .into_iter()
        .map(|(name, file)| Ok((name, file, ModuleFile::read(file)?)))
        .collect::<anyhow::Result<_>>()?;
    let compared = command.compare.as_deref().map(ModuleFile::read).transpose()?;
    let sources = read_sources(&command.input.records, &document.sources)?;
    let rules = rule_records(command, &document)?;
    let report = in_temporary_broker(async |client| {
        create_topics(client, &document).await.with_context(|| path.display().to_string())?;
        for (topic, inputs) in &sources {
            let records = inputs.iter().map(|input| input.record.clone()).collect();
            store(client, topic, records, |index| format!("the record of line {}", inputs[index].line)).await?;
        }
        for (topic, records) in rules {
            store(client, topic, records, |_| format!("a rule in {topic}")).await?;
        }
        if let Some(other) = compared {
            let version =
                other.upload(client, &name, true).await.context("cannot use the file of --compare")?.0.version;
            document.compare_with = Some(pinned(&document, &name, version)?);
        }
        for (name, file, module) in files {
            let uploaded = module.upload(client, name, true).await;
            uploaded.with_context(|| format!("cannot use {} as the module {name}", file.display()))?;
            command.limits.apply(client, name).await?;
        }
        let report = client.dry_run_processor("test", serde_json::to_string(&as_request(document, command))?).await;
        report.with_context(|| path.display().to_string())
    });
    print(&report.await?, &sources, printer)
}

/// Parses `NAME=FILE`.
pub(super) fn module_file(text: &str) -> Result<(String, PathBuf), &'static str> {
    let (name, file) = text.split_once('=').ok_or("expected NAME=FILE, such as enrich=enrich.wasm")?;
    Ok((without_version(name).to_owned(), file.into()))
}

fn parse_document(text: &str) -> anyhow::Result<ProcessorDocument> {
    parse_json::<IgnoredAny>(text)?;
    let document = ProcessorDocument::from_body(text.as_bytes()).map_err(|problem| anyhow!(problem.detail))?;
    if document.sources.is_empty() {
        bail!("/sources: expected at least one source");
    }
    if document.compare_with.is_some() {
        bail!("/compare_with: remove this field; --compare names a module's file to compare with");
    }
    Ok(document)
}

/// Removes the versions of a document's modules, and sets `--config`. Returns the name of the module that is tested:
/// the only one that no `--module` names.
fn prepare(document: &mut ProcessorDocument, command: &Test) -> anyhow::Result<String> {
    let mut uses = module_uses(document);
    for used in &mut uses {
        *used.module = without_version(used.module).to_owned();
    }
    let mut names: BTreeSet<_> = uses.iter().map(|used| used.module.clone()).collect_tree();
    if let Some((name, _)) = command.others.iter().find(|(name, _)| !names.remove(name)) {
        bail!("--module names {name} twice, or the definition does not use this module");
    }
    let file = command.module.display();
    let names: Vec<_> = names.into_iter().collect();
    let name = match &names[..] {
        [name] => name.clone(),
        [] => bail!("no module of the definition is left for {file}; name it in stateful, aggregate or a step"),
        several => bail!(
            "the definition uses the modules {}; add --module NAME=FILE for each, except the one in {file}",
            several.join(", ")
        ),
    };
    uses.retain(|used| *used.module == name);
    if let Some(world) = command.input.world.filter(|world| uses.iter().all(|used| used.world != *world)) {
        bail!("the definition does not use {name} in the world {}; remove --world", world.as_str());
    }
    if let Some(config) = &command.input.config {
        uses.into_iter().for_each(|used| *used.config = Some(config.clone()));
    }
    Ok(name)
}

fn module_uses(document: &mut ProcessorDocument) -> Vec<ModuleUse<'_>> {
    let mut uses = Vec::new();
    let mut lists = Vec::new();
    for side in document.join.iter_mut().flat_map(|join| [&mut join.left, &mut join.right]) {
        lists.extend(side.inputs.iter_mut().map(|input| &mut input.steps).chain([&mut side.steps]));
    }
    lists.extend(document.inputs.iter_mut().map(|input| &mut input.steps).chain([&mut document.steps]));
    lists.extend(document.after.iter_mut().map(|after| &mut after.steps));
    for step in lists.into_iter().flatten() {
        let (module, config) = match step {
            ProcessorStep::Transform(step) => (&mut step.module, &mut step.config),
            ProcessorStep::Call(step) => (&mut step.module, &mut step.config),
            _ => continue,
        };
        uses.push(ModuleUse { world: WorldWord::Transform, module, config });
    }
    if let Some(aggregate) = &mut document.aggregate {
        if let Some(module) = &mut aggregate.module {
            uses.push(ModuleUse { world: WorldWord::Aggregator, module, config: &mut aggregate.config });
        }
        if let Some(call) = aggregate.sql.as_mut().and_then(|sql| sql.module.as_mut()) {
            uses.push(ModuleUse { world: WorldWord::Aggregator, module: &mut call.module, config: &mut call.config });
        }
    }
    if let Some(part) = &mut document.stateful {
        uses.push(ModuleUse { world: WorldWord::Stateful, module: &mut part.module, config: &mut part.config });
    }
    uses
}

fn without_version(module: &str) -> &str {
    module.split_once('@').map_or(module, |(name, _)| name)
}

/// Returns the document pinned to this version of a module, and without the options of a dry run.
fn pinned(document: &ProcessorDocument, name: &str, version: u32) -> serde_json::Result<Box<RawValue>> {
    let mut pinned = ProcessorDocument { from: None, max_records: None, until: None, rules: None, ..document.clone() };
    for used in module_uses(&mut pinned).into_iter().filter(|used| used.module == name) {
        *used.module = format!("{name}@{version}");
    }
    to_raw_value(&pinned)
}

/// The dry run of a document on all records.
fn as_request(document: ProcessorDocument, command: &Test) -> ProcessorDocument {
    let until = command.until.map(u64::cast_signed).or(document.until);
    ProcessorDocument { from: None, max_records: Some(DRY_RUN_RECORDS_MAX as u64), until, ..document }
}

/// Reads the records, and gives each a timestamp that does not depend on the clock.
fn read_sources(args: &RecordArgs, sources: &[ProcessorSource]) -> anyhow::Result<Sources> {
    let records = args.read_with_topics(sources.len() > 1)?;
    if records.is_empty() {
        return Err(Usage("no records in the input".to_owned()).into());
    }
    if records.len() > DRY_RUN_RECORDS_MAX {
        let count = records.len();
        return Err(Usage(format!("the input has {count} records; a test has at most {DRY_RUN_RECORDS_MAX}")).into());
    }
    let mut by_topic = Sources::new();
    let mut before = None;
    for mut input in records {
        let topic = topic_of(input.topic.as_deref(), sources);
        let topic = topic.map_err(|reason| anyhow!("line {} of {}: {reason}", input.line, args.name()))?;
        // Sources are merged by time, so the same time in another source would lose the order of the input.
        let next_time = before.map_or(0, |(time, of)| if of == topic { time } else { time + 1 });
        before = Some((*input.record.timestamp.get_or_insert(next_time), topic));
        input.record.partition = None;
        by_topic.entry(topic.to_owned()).or_default().push(input);
    }
    Ok(by_topic)
}

/// The topic of the source that a record names.
fn topic_of<'a>(named: Option<&str>, sources: &'a [ProcessorSource]) -> Result<&'a str, String> {
    let found = match (named, sources) {
        (None, [only]) => Some(only),
        (None, _) => None,
        (Some(named), _) => {
            let by_topic = sources.iter().find(|source| source.topic == named);
            by_topic.or_else(|| sources.iter().find(|source| source.name.as_deref() == Some(named)))
        }
    };
    found.map(|source| source.topic.as_str()).ok_or_else(|| {
        let topics = sources.iter().map(|source| source.topic.as_str()).collect::<Vec<_>>().join(", ");
        match named {
            Some(named) => format!("the topic {named:?} is no source of the definition; expected one of {topics}"),
            None => format!(
                "the record has no topic, but the definition reads {topics}; write it as {{\"topic\":\"{}\",\"key\":…,\"value\":…}}",
                sources[0].topic
            ),
        }
    })
}

async fn create_topics(client: &Client, document: &ProcessorDocument) -> Result<(), ClientError> {
    // The times of a test can be decades ago, or ahead.
    let config = BTreeMap::from([
        ("retention.ms".to_owned(), json!(-1)),
        ("message.timestamp.after.max.ms".to_owned(), json!(JSON_INTEGER_MAX)),
        ("max.message.bytes".to_owned(), json!(MESSAGE_BYTES_CEILING)),
    ]);
    for (topic, mut settings) in topics_of(document) {
        settings.extend(config.clone());
        client.create_topic(topic, 1, settings).await?;
    }
    Ok(())
}

/// Stores records in a topic. `describe` names the record with an index, for an error.
async fn store(
    client: &Client,
    topic: &str,
    records: Vec<NewRecord>,
    describe: impl Fn(usize) -> String,
) -> anyhow::Result<()> {
    let producer = Producer::new(client.clone(), topic, ProducerOptions::default());
    let mut deliveries = Vec::with_capacity(records.len());
    for record in records {
        deliveries.push(producer.send(record).await);
    }
    producer.close().await;
    for (index, delivery) in deliveries.into_iter().enumerate() {
        delivery.result().await.with_context(|| format!("cannot store {}", describe(index)))?;
    }
    Ok(())
}

/// The records of `--rules`, by topic.
fn rule_records<'a>(command: &'a Test, document: &ProcessorDocument) -> Result<Vec<(&'a str, Vec<NewRecord>)>, Usage> {
    let known = rules_topics_of(document);
    let mut all = Vec::new();
    for (topic, rules) in command.rules.iter().flatten() {
        if !known.contains(topic) {
            return Err(Usage(format!("--rules names the topic {topic}, which is no rules_topic of the definition")));
        }
        let records = rules.iter().map(|(key, value)| NewRecord {
            key: Some(key.clone().into()),
            value: value.clone().map_or(NewValue::Tombstone, NewValue::Json),
            ..NewRecord::default()
        });
        all.push((topic.as_str(), records.collect()));
    }
    Ok(all)
}

/// Prints a report, and returns the exit code.
fn print(report: &ProcessorDryRun, sources: &Sources, printer: &mut Printer) -> anyhow::Result<ExitCode> {
    let is_table = printer.is_terminal() && report.differences.is_none();
    let text = if is_table { dry_run::rows_table(report)? } else { dry_run::lines(report) };
    dry_run::print(report, &text, printer, &|failed| {
        let record = sources.get(&failed.topic).and_then(|records| records.get(failed.offset as usize));
        record.map_or_else(|| failed.topic.clone(), |record| format!("line {}", record.line))
    })?;
    let is_unread = report.records_in < sources.values().map(|records| records.len() as u64).sum::<u64>();
    if report.truncated {
        note("the result is not complete, because it reached a limit; try fewer records, or an earlier --until");
    } else if is_unread {
        note(format!("the result is not complete, because a test reads at most {DRY_RUN_BYTES_MAX} bytes of records"));
    }
    let differs = report.differences.as_ref().is_some_and(|differences| !differences.is_empty());
    let is_ok = report.failed.is_empty() && !report.truncated && !is_unread && !differs;
    Ok(if is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
