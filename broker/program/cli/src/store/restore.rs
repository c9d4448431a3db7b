//! `levada store restore`: its flags, its progress and its report. Not here: the restore itself (`levada_backup`).

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};

use clap::{ArgGroup, Args};
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use levada_backup::{RestoreOptions, RestoreProgress, RestoreStep};
use levada_log::{DiskStorage, Storage};
use levada_model::SystemClock;
use levada_node::DirectoryLock;

use super::StoreArgs;
use crate::confirmation::Confirmation;
use crate::failure::Usage;
use crate::output::{Printer, is_interactive, note};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada store restore --store-url s3://logs/levada --dry-run
  levada store restore --store-url s3://logs/levada --data-dir /var/lib/levada --accept-loss

Afterwards, start `levada serve` with this directory and the same object storage, and let the other nodes join it. \
If the old cluster is still running, it stops its uploads and backups. To practise, use --dry-run or a copy of the bucket.")]
#[command(group = ArgGroup::new("intent").required(true).multiple(true))]
pub(crate) struct RestoreCommand {
    #[command(flatten)]
    store: StoreArgs,
    /// The backup's id as `levada store backups` lists it, or the number in the middle of that id. Without this flag,
    /// the command restores the newest backup.
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// A new or empty directory for the first node.
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    data_dir: Option<PathBuf>,
    /// Accept that everything after the backup is lost, and that the old cluster loses its object storage.
    #[arg(long, group = "intent")]
    accept_loss: bool,
    /// Only check the backup's objects as a restore does, and print what a restore would lose.
    #[arg(long, group = "intent")]
    dry_run: bool,
    /// First read and check all bytes of all objects. Without this flag, the records that stay in object storage are
    /// checked only by the names and sizes of their objects.
    #[arg(long)]
    read: bool,
    /// If objects are missing or damaged, restore everything else. The report names those objects, and says what is
    /// lost.
    #[arg(long)]
    skip_damaged: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Shows the progress on standard error: a bar on a terminal, else a line for each tenth of a step.
struct Progress {
    bar: ProgressBar,
    /// The last step, and how many tenths of it were done.
    shown: Mutex<Option<(RestoreStep, u64)>>,
}

pub(super) async fn run(command: RestoreCommand, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let store = command.store.open()?.ok_or_else(|| Usage("a restore needs --store-url".to_owned()))?;
    if !command.dry_run {
        let text = "Restore the backup, and lose everything after it? The old cluster loses its object storage.";
        command.confirmation.ask_text(text).await?;
    }
    // A dry run does not use the directory.
    let data_dir = command.data_dir.unwrap_or_default();
    let lock = (!command.dry_run).then(|| DirectoryLock::acquire(&data_dir)).transpose()?;
    let storage: Arc<dyn Storage> = match &lock {
        Some(lock) => Arc::new(lock.storage(&data_dir)?),
        None => Arc::new(DiskStorage),
    };
    let options = RestoreOptions {
        store,
        store_id: command.store.store_id,
        backup: command.backup,
        clock: Arc::new(SystemClock),
        storage,
        data_dir,
        dry_run: command.dry_run,
        reads_all: command.read,
        skips_damaged: command.skip_damaged,
    };
    let bar = if is_interactive() { ProgressBar::no_length() } else { ProgressBar::hidden() };
    let progress = Progress { bar, shown: Mutex::new(None) };
    let restored = levada_backup::restore(options, &|now| progress.show(now)).await;
    progress.bar.finish_and_clear();
    let report = restored?;
    printer.result(&report, report.to_string().trim_end())?;
    if !command.dry_run {
        note("next, run `levada serve` with the same --data-dir and --store-url");
    }
    Ok(ExitCode::SUCCESS)
}

impl Progress {
    fn show(&self, RestoreProgress { step, done, total }: RestoreProgress) {
        let Some(tenths) = done.saturating_mul(10).checked_div(total) else { return };
        let before = self.shown.lock().unwrap_or_else(PoisonError::into_inner).replace((step, tenths));
        if before.is_none_or(|(before, _)| before != step) {
            let template = match step {
                RestoreStep::Check => "checking    {bar:40} {pos}/{len} partitions and tables",
                RestoreStep::Download => "downloading {bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}",
            };
            self.bar.set_style(ProgressStyle::with_template(template).expect("the template is well-formed"));
            self.bar.reset();
        }
        self.bar.set_length(total);
        self.bar.set_position(done);
        if self.bar.is_hidden() && before != Some((step, tenths)) {
            note(match step {
                RestoreStep::Check => format!("checked {done} of {total} partitions and tables"),
                RestoreStep::Download => format!("downloaded {} of {}", HumanBytes(done), HumanBytes(total)),
            });
        }
    }
}
