//! The `levada` binary: the broker, and the commands for it. Here are the top-level commands and the exit codes
//! (1 failure, 2 wrong usage). Not here: what the commands do.

mod access;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod allocator;
mod bench;
mod cluster;
mod config;
mod confirmation;
mod connection;
mod consume;
mod demo;
mod dependents;
mod dlq;
mod failure;
mod group;
mod habits;
mod host;
mod inlet;
mod input;
mod log;
mod mirror;
mod mistakes;
mod module;
mod outline;
mod output;
mod processor;
mod produce;
mod project;
mod queue;
mod rebuild;
#[cfg(test)]
mod reference;
mod schema;
mod serve;
mod settings;
mod signals;
mod sql;
mod store;
mod table;
mod topic;
mod transaction;
mod typos;
mod units;
mod version;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::builder::{EnumValueParser, TypedValueParser as _};
use clap::error::ErrorKind;
use clap::{FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use connection::{Connection, GLOBAL};
use output::{Format, Output, Printer};

/// Levada is a streaming platform that you extend with WebAssembly.
///
/// Like Apache Kafka, it stores events in a durable, replicated log. Producers write over REST, your uploaded code
/// processes the events inside the broker, and browser dashboards follow the results over a WebSocket.
#[derive(Debug, Parser)]
#[command(name = "levada", version = version::VERSION.as_str(), propagate_version = true, max_term_width = 100)]
struct Cli {
    #[command(flatten)]
    connection: Connection,
    /// Output format.
    #[arg(long, global = true, help_heading = GLOBAL, default_value = "text")]
    #[arg(value_parser = EnumValueParser::<Format>::new().map(Output::Common))]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a broker.
    Serve(Box<serve::ServeCommand>),
    /// Inspect and change a cluster's nodes and replicas, or run a local cluster.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Inspect object storage, and create and restore backups.
    #[command(subcommand)]
    Store(Box<store::StoreCommand>),
    /// Create, list, change and delete topics.
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Write JSON values, CSV rows or lines of text to a topic.
    Produce(produce::ProduceCommand),
    /// Read records from a topic, alone or in a consumer group.
    Consume(consume::ConsumeCommand),
    /// Manage the schema registry: Avro, Protobuf and JSON Schema.
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Run SQL queries and windowed aggregations, or open a SQL shell.
    Sql(Box<sql::SqlCommand>),
    /// Deploy a directory of topics, queries, modules and other definitions.
    Apply(project::ApplyCommand),
    /// Export definitions to a directory, without records or secrets.
    Export(project::ExportCommand),
    /// Keep topics as Apache Iceberg tables.
    #[command(subcommand)]
    Table(table::TableCommand),
    /// List, describe, reset and delete consumer groups.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Manage work queues and outgoing webhooks, or act as a worker.
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Manage ingest endpoints (inlets), which receive other services' webhooks.
    #[command(subcommand)]
    Inlet(inlet::InletCommand),
    /// Manage change data capture (CDC) from PostgreSQL.
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// List and abort open transactions.
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Create, test and upload WebAssembly modules, such as partitioners.
    #[command(subcommand)]
    Module(module::ModuleCommand),
    /// Manage processors, which transform and aggregate records in the broker.
    #[command(subcommand)]
    Processor(processor::ProcessorCommand),
    /// Inspect dead letters, and redrive them to their topics.
    #[command(subcommand)]
    Dlq(dlq::DlqCommand),
    #[command(flatten)]
    Access(access::AccessCommand),
    /// Dump a broker's segment files, or check them for damage.
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Measure a broker's throughput and latency.
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Print a completion script for a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write a man page for each command.
    Man {
        /// The directory for the pages, such as ~/.local/share/man/man1.
        dir: PathBuf,
    },
    /// Compile a module. Only the broker starts this command.
    #[command(name = host::COMPILE_COMMAND, hide = true)]
    CompileModule(host::CompileCommand),
}

fn main() -> ExitCode {
    let matches = match outline::command_line().try_get_matches() {
        Ok(matches) => matches,
        Err(error) => return report_usage(error),
    };
    let cli = match Cli::from_arg_matches(&matches) {
        Ok(cli) => cli,
        Err(error) => return report_usage(error),
    };
    if let Command::CompileModule(command) = &cli.command {
        return command.run();
    }
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return failure::report(&error.into()),
    };
    let connection = cli.connection.clone();
    let result = runtime.block_on(run(cli));
    let meant = match &result {
        Ok(_) => None,
        Err(error) => runtime.block_on(typos::meant_name(error, &connection, &matches)),
    };
    // A thread may still wait for standard input. It has no work that must be finished.
    runtime.shutdown_background();
    let code = result.unwrap_or_else(|error| failure::report(&error));
    if let Some(name) = meant {
        output::note(format!("hint: did you mean {name}?"));
    }
    code
}

/// Prints a mistake in the command line, or the help or version that it asks for.
fn report_usage(mut error: clap::Error) -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
    habits::add_tip(&mut error, &arguments);
    let message = error.to_string();
    let safe = mirror::url::without_passwords(&message, &arguments);
    if !error.use_stderr() || (safe == message && error.kind() != ErrorKind::ValueValidation) {
        error.exit();
    }
    mistakes::in_plain_words(&safe).lines().for_each(output::note);
    ExitCode::from(2)
}

async fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    let connection = cli.connection;
    let printer = Printer::new(cli.output.format());
    match cli.command {
        Command::Serve(command) => serve::run(*command, printer).await,
        Command::Cluster(command) => cluster::run(command, &connection, printer).await,
        Command::Store(command) => store::run(*command, &connection, printer).await,
        Command::Topic(command) => topic::run(command, &connection.client().await?, printer).await,
        Command::Produce(command) => produce::run(command, connection.client().await?, printer).await,
        Command::Consume(command) => consume::run(command, &connection.client().await?, printer).await,
        Command::Schema(command) => schema::run(command, &connection.client().await?, printer).await,
        Command::Sql(command) => sql::run(*command, &connection).await,
        Command::Apply(command) => project::apply(command, &connection, printer).await,
        Command::Export(command) => project::export(command, &connection, printer).await,
        Command::Table(command) => table::run(command, &connection.client().await?, printer).await,
        Command::Group(command) => group::run(command, &connection.client().await?, printer).await,
        Command::Queue(command) => queue::run(command, &connection.client().await?, printer).await,
        Command::Inlet(command) => inlet::run(command, &connection.client().await?, printer).await,
        Command::Mirror(command) => mirror::run(command, &connection.client().await?, printer).await,
        Command::Transaction(command) => transaction::run(command, &connection.client().await?, printer).await,
        Command::Module(command) => module::run(command, &connection, printer).await,
        Command::Processor(command) => processor::run(command, &connection.client().await?, printer).await,
        Command::Dlq(command) => dlq::run(command, &connection.client().await?, printer).await,
        Command::Access(command) => access::run(command, &connection, printer).await,
        Command::Log(command) => log::run(command, printer),
        Command::Bench(command) => bench::run(command, &connection, printer).await,
        Command::Completions { shell } => print_completions(shell),
        Command::Man { dir } => write_man_pages(&dir),
        Command::CompileModule(_) => unreachable!("`main` runs it without a runtime"),
    }
}

fn print_completions(shell: Shell) -> anyhow::Result<ExitCode> {
    // The generator panics if its writer fails, for example because a pipe is closed.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut outline::command_line(), "levada", &mut script);
    io::stdout().write_all(&script)?;
    Ok(ExitCode::SUCCESS)
}

fn write_man_pages(dir: &Path) -> anyhow::Result<ExitCode> {
    let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(outline::command_line(), dir));
    written.with_context(|| format!("cannot write the man pages to {}", dir.display()))?;
    Ok(ExitCode::SUCCESS)
}
