//! `levada`, the one program: the broker, and the commands for it. Here are the outline of the command line and the
//! exit codes (1 failure, 2 wrong usage). Not here: what the commands do.

mod access;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod allocator;
mod bench;
mod cluster;
mod config;
mod connection;
mod consume;
mod demo;
mod dlq;
mod failure;
mod group;
mod host;
mod inlet;
mod input;
mod log;
mod mirror;
mod mistakes;
mod module;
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
mod signals;
mod sql;
mod store;
mod table;
mod topic;
mod transaction;
mod version;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::builder::{EnumValueParser, TypedValueParser as _};
use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::Shell;
use connection::{Connection, GLOBAL};
use output::{Format, Output, Printer};

/// A durable, partitioned log over plain HTTP.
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
    /// Show and change the nodes and replicas of a cluster, or run one on this machine.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show the object store, make backups, and restore one.
    #[command(subcommand)]
    Store(Box<store::StoreCommand>),
    /// Create, list, change and delete topics.
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Send JSON values, the rows of a table or lines of text as records.
    Produce(produce::ProduceCommand),
    /// Read records.
    Consume(consume::ConsumeCommand),
    /// Register, show, try and import schemas: Avro, Protobuf and JSON Schema.
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Run SQL statements, or open a shell for them.
    Sql(Box<sql::SqlCommand>),
    /// Make the broker's definitions equal to those in a folder.
    Apply(project::ApplyCommand),
    /// Write the definitions of a broker to a folder, without records and secrets.
    Export(project::ExportCommand),
    /// Keep topics as Iceberg tables.
    #[command(subcommand)]
    Table(table::TableCommand),
    /// List, describe, reset and delete consumer groups.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Create and manage queues and webhooks, or take single records as a worker.
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Create and inspect inlets, which receive the webhooks of other services.
    #[command(subcommand)]
    Inlet(inlet::InletCommand),
    /// Keep the tables of a PostgreSQL database as tables of the broker.
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// List open transactions, and abort them.
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Create, test, upload and delete WebAssembly modules.
    #[command(subcommand)]
    Module(module::ModuleCommand),
    /// Create, list, pause and delete processors, which copy records from topic to topic.
    #[command(subcommand)]
    Processor(processor::ProcessorCommand),
    /// Show dead letters, and send them back to their topics.
    #[command(subcommand)]
    Dlq(dlq::DlqCommand),
    #[command(flatten)]
    Access(access::AccessCommand),
    /// Print the log files of a broker, or check them for damage.
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Measure the speed of a broker, as Kafka's performance tools do.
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
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return report_usage(&error),
    };
    if let Command::CompileModule(command) = &cli.command {
        return command.run();
    }
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return failure::report(&error.into()),
    };
    let result = runtime.block_on(run(cli));
    // A thread may still wait for standard input. It has no work that must be finished.
    runtime.shutdown_background();
    match result {
        Ok(code) => code,
        Err(error) => failure::report(&error),
    }
}

/// Prints a mistake in the command line, or the help or version that it asks for.
fn report_usage(error: &clap::Error) -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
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
    clap_complete::generate(shell, &mut Cli::command(), "levada", &mut script);
    io::stdout().write_all(&script)?;
    Ok(ExitCode::SUCCESS)
}

fn write_man_pages(dir: &Path) -> anyhow::Result<ExitCode> {
    let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(Cli::command(), dir));
    written.with_context(|| format!("cannot write the man pages to {}", dir.display()))?;
    Ok(ExitCode::SUCCESS)
}
