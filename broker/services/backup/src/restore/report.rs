//! What a restore has brought back, and what is lost.

use std::fmt::{self, Display, Formatter};

use levada_metadata::{BadObject, FinishedBackup, InletLogin, MirrorPassword, ObjectKind, TrialImage};
use levada_model::{
    BackupId, ClusterId, GroupName, InletName, MirrorName, ModuleName, Offset, PartitionIndex, ProcessorName, StoreId,
    Timestamp, TopicName, ordered,
};
use serde::Serialize;

use crate::fit::Fit;
use crate::format::Backup;

/// The result of a restore or a dry run. It displays as the text for an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RestoreReport {
    pub store_id: StoreId,
    pub backup: BackupId,
    /// The backup has all records of tiered topics that were committed before this time, except in `behind`.
    pub time: Timestamp,
    /// The id of the new cluster; none after a dry run.
    pub cluster_id: Option<ClusterId>,
    /// The topics whose records stay in the store.
    pub tiered_topics: Vec<TopicName>,
    /// The topics that are downloaded.
    pub compacted_topics: Vec<TopicName>,
    /// The topics without a tier, whose records are lost.
    pub empty_topics: Vec<TopicName>,
    /// The topics that have a table.
    pub tables: Vec<TopicName>,
    /// The tiered partitions that may lack records from before the backup's time.
    pub behind: Vec<BehindPartition>,
    /// The missing or damaged objects that the restore goes without.
    pub bad_objects: Vec<BadObject>,
    /// The processors that continue from their offsets, with their state, when they are resumed.
    pub paused_processors: Vec<ProcessorName>,
    /// The paused processors that are materialized views, which compute all their rows again.
    pub paused_views: Vec<ProcessorName>,
    /// The processors that have lost their state. They are paused too, and begin at the first records of their sources.
    pub reset_processors: Vec<ProcessorName>,
    /// The processors and queries whose results will differ from those of a cluster that stopped at the backup.
    pub unfit_processors: Vec<UnfitProcessor>,
    /// The queues. Each begins at its oldest open record when it is resumed, and has no webhook.
    pub paused_queues: Vec<GroupName>,
    /// The inlets that accept no request until they get their secrets again.
    pub inlets_without_secrets: Vec<InletName>,
    /// The mirrors that wait until they get their passwords again.
    pub mirrors_without_passwords: Vec<MirrorName>,
    /// The trials that had not ended at the backup. Each has its remaining time again, from the restore on.
    pub trials: Vec<OpenTrial>,
    /// Whether no partition and no processor is behind in the backup.
    pub is_complete: bool,
    /// The newest backup that is, if this one is not.
    pub newest_complete_backup: Option<FinishedBackup>,
    /// The number of consumer groups.
    pub groups: usize,
    pub modules: usize,
    /// The number of streams, tables and functions of SQL.
    pub declarations: usize,
    /// The number of principals, and of their groups that have a grant or a quota.
    pub principals: usize,
    /// The size of the modules, the compacted topics and the states of processors.
    pub download_bytes: u64,
}

/// A processor, or the last stage of a query, that does not fit the restored topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UnfitProcessor {
    pub name: ProcessorName,
    /// What will be wrong, and the remedy. The processor has the same warning.
    pub warning: String,
    /// Whether it already had such a warning in the backup.
    pub is_since_earlier_restore: bool,
}

/// A version of a module that was on trial at the backup. The old cluster may have rolled it back afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OpenTrial {
    pub module: ModuleName,
    /// The version that is tried, and active.
    pub version: u32,
    /// The version that repeats its failed calls.
    pub previous: u32,
    /// The time that the trial had left.
    pub remaining_ms: u64,
}

/// A tiered partition whose leader did not upload all records in time for the backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BehindPartition {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The first lost offset.
    pub end: Offset,
    /// The last high watermark that the backup's node knew.
    pub high_watermark: Offset,
}

impl RestoreReport {
    /// Creates a report with everything that a backup's image and groups show.
    pub(super) fn new(store_id: StoreId, backup: &Backup, bad: &[BadObject]) -> Self {
        let image = &backup.image;
        let groups = &backup.positions.groups;
        // A name can also have only the settings of a queue.
        let queues = groups.iter().filter(|group| group.queue.as_ref().is_some_and(|queue| !queue.oldest.is_empty()));
        let trials = image.modules.iter().filter_map(|(name, module)| {
            let &TrialImage { version, previous, ends_at, .. } = module.running_trial(backup.time)?;
            Some(OpenTrial { module: name.clone(), version, previous, remaining_ms: ends_at.0.abs_diff(backup.time.0) })
        });
        let inlets = image.inlets.iter().filter(|(_, inlet)| inlet.login == InletLogin::MissingSecret);
        let mirrors = image.mirrors.iter().filter(|(_, mirror)| mirror.spec.password == MirrorPassword::Missing);
        let mut report = Self {
            store_id,
            backup: backup.id,
            time: backup.time,
            cluster_id: None,
            tiered_topics: Vec::new(),
            compacted_topics: Vec::new(),
            empty_topics: Vec::new(),
            tables: Vec::new(),
            behind: Vec::new(),
            bad_objects: bad.to_vec(),
            paused_processors: Vec::new(),
            paused_views: image.processors.keys().filter(|name| image.is_view(name)).cloned().collect(),
            reset_processors: Vec::new(),
            unfit_processors: Vec::new(),
            paused_queues: queues.map(|group| group.name.clone()).collect(),
            inlets_without_secrets: inlets.map(|(name, _)| name.clone()).collect(),
            mirrors_without_passwords: mirrors.map(|(name, _)| name.clone()).collect(),
            trials: trials.collect(),
            is_complete: Fit { backup, bad: &[] }.is_complete(),
            newest_complete_backup: None,
            groups: groups.iter().filter(|group| !group.name.is_internal() && group.queue.is_none()).count(),
            modules: image.modules.len(),
            declarations: image.declarations.len() + image.functions.len(),
            principals: image.access.subjects.len(),
            download_bytes: 0,
        };
        ordered::sort(&mut report.paused_queues);
        for (name, topic) in image.topics.iter().filter(|(name, _)| !name.is_internal()) {
            let list = match image.has_tier(topic.id) {
                true if topic.is_compacted() => &mut report.compacted_topics,
                true => &mut report.tiered_topics,
                false => &mut report.empty_topics,
            };
            list.push(name.clone());
            report.tables.extend(image.table(topic.id).map(|_| name.clone()));
        }
        report
    }

    fn write_bad_objects(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.bad_objects.is_empty() {
            return Ok(());
        }
        writeln!(f, "\nSkipped, because these objects are bad:")?;
        self.bad_objects.iter().try_for_each(|bad| writeln!(f, "- {bad}"))?;
        let mut results: Vec<_> = self.bad_objects.iter().map(|bad| self.result_of(bad)).collect();
        ordered::sort(&mut results);
        results.dedup();
        results.iter().try_for_each(|result| writeln!(f, "{result}"))
    }

    /// What a user must know about a skipped object.
    fn result_of(&self, bad: &BadObject) -> &'static str {
        let is_compacted = bad.topic.as_ref().is_some_and(|topic| self.compacted_topics.contains(topic));
        match bad.kind {
            _ if bad.topic.as_ref().is_some_and(TopicName::is_internal) => {
                "A processor with a bad object in one of its internal topics loses its state."
            }
            ObjectKind::Records | ObjectKind::Manifest if is_compacted => {
                "A compacted topic has a gap at the offsets that cannot be read. A key that was written or deleted there is absent, or has an older value."
            }
            ObjectKind::Records => {
                "A read of these records gets `store-damaged`, until you put the object back or truncate the partition after it."
            }
            ObjectKind::Manifest => {
                "A partition without its manifest has no cold reads and no uploads. Run `levada store verify --repair` in the new cluster."
            }
            ObjectKind::Table => {
                "A table lacks the rows of its bad files. Without its metadata file, it has only the records that its topic has. \
                 `levada topic describe` counts the others as skipped."
            }
            ObjectKind::Module | ObjectKind::Backup => {
                "Upload a bad module again, or delete it: backups fail until then."
            }
        }
    }

    fn write_processors(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.paused_processors.is_empty() && self.reset_processors.is_empty() {
            return Ok(());
        }
        writeln!(f, "\nAll processors and queries are paused:")?;
        let mut continuing = self.paused_processors.clone();
        continuing.retain(|name| !self.paused_views.contains(name));
        write_list(f, "These continue where they were when you resume them", &continuing)?;
        write_list(f, "These materialized views compute their rows again when you resume them", &self.paused_views)?;
        write_list(f, "These have lost their state, and begin at `earliest`", &self.reset_processors)?;
        if self.unfit_processors.is_empty() {
            return writeln!(f, "- All fit the restored topics: no row will be missing, or written twice.");
        }
        self.unfit_processors.iter().try_for_each(|unfit| {
            let since = if unfit.is_since_earlier_restore { " since an earlier restore" } else { "" };
            writeln!(f, "- {} does not fit{since}: {}.", unfit.name, unfit.warning)
        })
    }

    fn write_trials(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.trials.is_empty() {
            return Ok(());
        }
        writeln!(
            f,
            "\nThese versions are active, but had not passed their trials. The old cluster may have rolled them back:"
        )?;
        self.trials.iter().try_for_each(|OpenTrial { module, version, previous, remaining_ms }| {
            let seconds = remaining_ms.div_ceil(1_000);
            writeln!(
                f,
                "- Version {version} of {module} stays on trial for {seconds} seconds after the restore, and then passes even without \
                 a call. To roll back, run `levada module activate {module} {previous}`."
            )
        })
    }

    fn write_alternative(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.newest_complete_backup {
            _ if self.is_complete => Ok(()),
            None => writeln!(f, "\nThis backup is not complete, and no complete one was found."),
            Some(FinishedBackup { id, time, .. }) => writeln!(
                f,
                "\nThis backup is not complete. The newest complete backup is that of {}: select it with `--backup {id}`.",
                time.to_iso()
            ),
        }
    }

    fn write_losses(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nLost:")?;
        writeln!(
            f,
            "- Records and changes after {} may be lost. A later transaction can be partly there.",
            self.time.to_iso()
        )?;
        write_list(f, "These topics had no tier, and are empty", &self.empty_topics)?;
        for BehindPartition { topic, partition, end, high_watermark } in &self.behind {
            write!(f, "- Partition {partition} of {topic} was behind: its records from offset {end} on are lost")?;
            match high_watermark.0.saturating_sub(end.0) {
                0 => writeln!(f, ". Their number is not known, because its leader was missing or new.")?,
                count => writeln!(f, " (at least {count} offsets).")?,
            }
        }
        writeln!(f, "- Groups continue from their offsets in the backup, so they may read records again.")?;
        write_list(f, "These queues are paused, repeat finished records, and have no webhooks", &self.paused_queues)?;
        write_list(
            f,
            "These inlets need their secrets again (levada inlet set NAME --secret)",
            &self.inlets_without_secrets,
        )?;
        write_list(
            f,
            "These mirrors need their passwords again (levada mirror set NAME URL), and then compare all tables",
            &self.mirrors_without_passwords,
        )?;
        writeln!(
            f,
            "- Producers, idempotency keys and the ids of inlets are forgotten, so a retry can be stored twice."
        )?;
        writeln!(
            f,
            "- A backup has no credentials, and no audit topic. Make all tokens and passwords again, except the token of \
             --admin-token-file: the first start stores it."
        )?;
        write!(
            f,
            "- It has no keys of nodes. Other nodes join with empty directories, and with the join secret or a new invitation."
        )
    }
}

impl Display for RestoreReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { store_id, backup, groups, modules, declarations, principals, .. } = self;
        match self.cluster_id {
            Some(id) => writeln!(
                f,
                "Restored the backup {backup} of the object store {store_id} as node 1 of the new cluster {id}."
            )?,
            None => {
                let state = if self.bad_objects.is_empty() { "has all its objects" } else { "is incomplete" };
                writeln!(
                    f,
                    "The backup {backup} of the object store {store_id} {state}. This was a dry run: nothing was changed."
                )?
            }
        }
        writeln!(f, "\nIn the backup of {}:", self.time.to_iso())?;
        write_list(f, "Topics whose records stay in the object store", &self.tiered_topics)?;
        write_list(f, "Compacted topics, which a restore downloads", &self.compacted_topics)?;
        write_list(f, "Tables", &self.tables)?;
        writeln!(
            f,
            "- Groups: {groups}. Modules: {modules}. SQL declarations: {declarations}. Principals: {principals}."
        )?;
        self.write_bad_objects(f)?;
        self.write_processors(f)?;
        self.write_trials(f)?;
        self.write_alternative(f)?;
        self.write_losses(f)
    }
}

/// Writes a line, unless there are no names.
fn write_list(f: &mut Formatter<'_>, title: &str, names: &[impl Display]) -> fmt::Result {
    let Some((first, rest)) = names.split_first() else { return Ok(()) };
    write!(f, "- {title}: {first}")?;
    rest.iter().try_for_each(|name| write!(f, ", {name}"))?;
    writeln!(f, ".")
}
