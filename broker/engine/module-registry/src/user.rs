//! The user on whose behalf a module runs: whose quota pays for its time, and whose records it sees.
//!
//! A module may write records to its log, which all its users share. So each line belongs to the topics of the jobs
//! that ran when it was written. The host knows no topics, so this compares the end of the log before and after each
//! job.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Range;
use std::sync::{Arc, Weak};

use levada_access::{Quota, QuotaExceeded};
use levada_extension::{ModuleBusy, ModuleCaller, ModuleVersion, ModuleWork, Seed};
use levada_metadata::ModuleUse;
use levada_model::{Login, Principal, TopicName, limits, run_while};
use levada_threads::{boxed, work_clock};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use crate::registry::Modules;

/// A principal that runs modules on the records of some topics.
#[derive(Clone)]
pub struct ModuleUser {
    pub(crate) modules: Arc<Modules>,
    who: Principal,
    /// The topics whose records the module sees. `None` for a dry run, which has its own log.
    pub(crate) topics: Option<Arc<[TopicName]>>,
    /// The processor or validator, whose failed calls may end a trial.
    pub(crate) by: Option<ModuleUse>,
    /// Uses with different ids alternate on the host's threads.
    use_id: u64,
}

/// A guard that attributes the new lines in the log of a version to the topics of a [`ModuleUser`].
pub struct LogTrace {
    log: Arc<Mutex<LogTopics>>,
    topics: Arc<[TopicName]>,
}

/// The topics of the lines of all loaded versions, by the address of the version: one that is loaded again has a new
/// log.
#[derive(Default)]
pub(crate) struct LogTraces(Mutex<HashMap<usize, Arc<Mutex<LogTopics>>>>);

/// The topics of the lines of one log.
struct LogTopics {
    /// The version of the log. The weak reference also keeps its address from being reused.
    version: Weak<dyn ModuleVersion>,
    /// The topics of each running job.
    running: Vec<Arc<[TopicName]>>,
    /// Consecutive numbers of lines, in order.
    spans: VecDeque<(Range<u64>, Arc<[TopicName]>)>,
}

impl Modules {
    /// A principal that runs modules on the records of these topics.
    pub fn user(self: &Arc<Self>, who: &Principal, topics: Arc<[TopicName]>) -> ModuleUser {
        let use_id = hash(&topics);
        ModuleUser { modules: self.clone(), who: who.clone(), topics: Some(topics), by: None, use_id }
    }

    /// A principal that runs the versions from [`dry_run_version`](Self::dry_run_version).
    pub fn dry_run_user(self: &Arc<Self>, who: &Principal) -> ModuleUser {
        ModuleUser { modules: self.clone(), who: who.clone(), topics: None, by: None, use_id: 0 }
    }

    /// The topics whose records a line of a version's log may contain; `None` if they are not known any more.
    pub fn topics_of_line(&self, version: &Arc<dyn ModuleVersion>, number: u64) -> Option<Arc<[TopicName]>> {
        let log = self.traces.find(version);
        let mut log = log.lock();
        if number >= log.end() {
            log.add_new_lines();
        }
        let (lines, topics) = log.spans.get(log.spans.partition_point(|(lines, _)| lines.end <= number))?;
        lines.contains(&number).then(|| topics.clone())
    }
}

impl ModuleUser {
    /// Attributes the calls to a processor or a validator. Only their failed calls can end a trial.
    #[must_use]
    pub fn of_use(self, by: ModuleUse) -> Self {
        Self { use_id: hash(by.to_string()), by: Some(by), ..self }
    }

    /// Returns a user for one config, whose jobs then do not wait for those of other configs.
    pub(crate) fn of_config(&self, config_hash: u64) -> Self {
        Self { use_id: self.use_id ^ config_hash, ..self.clone() }
    }

    /// Makes a seed differ from that of each other processor, webhook or validator.
    pub fn own_seed(&self, seed: u64) -> u64 {
        self.by.as_ref().map_or(seed, |by| Seed(seed).with_bytes(by.to_string().as_bytes()).0)
    }

    pub fn who(&self) -> &Principal {
        &self.who
    }

    /// Checks that the principal has module time left.
    ///
    /// # Errors
    /// When its quota is used up.
    pub fn check_quota(&self) -> Result<(), QuotaExceeded> {
        self.modules.access.meter(&self.who).check(Quota::ModuleMs)
    }

    /// Returns when the principal has module time left.
    #[boxed]
    pub async fn wait_for_quota(&self) {
        while let Err(exceeded) = self.check_quota() {
            sleep_until(Instant::now() + exceeded.pause()).await;
        }
    }

    /// Runs a job that calls these versions, on a thread of the host for the first one, and waits for its result. The
    /// job takes [time slices](Scheduler), and its time counts against the principal's quota. If the future is dropped
    /// or the principal's login ends, the job ends at its next [cancellation point](levada_model::cancellation_point),
    /// and so before its next call.
    ///
    /// # Errors
    /// When the host's queue is full, or the login has ended.
    pub async fn run<R: Send + 'static>(
        &self,
        versions: &[Arc<dyn ModuleVersion>],
        work: ModuleWork,
        job: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, ModuleBusy> {
        let user = self.clone();
        let all = versions.to_vec();
        let caller = ModuleCaller { who: self.who.without_login(), use_id: self.use_id };
        let (sender, receiver) = oneshot::channel();
        let waiting = Arc::new(());
        let is_wanted = self.interest(&waiting);
        let job = Box::new(move || {
            if sender.is_closed() {
                return;
            }
            let traces: Vec<_> = all.iter().filter_map(|version| user.trace(version)).collect();
            let cpu = all[0].thread_cpu();
            let began = work_clock();
            let scheduler = &user.modules.schedulers[work as usize];
            let result = scheduler.run_here(&user.who, || run_while(is_wanted, job));
            // The version of a dry run reports no CPU time.
            let is_dry_run = user.topics.is_none();
            let time = if is_dry_run { work_clock() - began } else { all[0].thread_cpu().saturating_sub(cpu) };
            user.modules.access.meter(&user.who).charge_module_time(time);
            drop(traces);
            drop(sender.send(result));
        });
        versions[0].run(work, caller, job)?;
        let result =
            receiver.await.map_err(|_| ModuleBusy { reason: "the host stopped before the call".to_owned() })?;
        result.ok_or_else(|| ModuleBusy { reason: "the credential is no longer valid".to_owned() })
    }

    /// Says whether `waiting` still exists, and the login is still valid. The owner of a processor has no login that
    /// could end.
    fn interest(&self, waiting: &Arc<()>) -> impl Fn() -> bool + Send + use<> {
        let waiting = Arc::downgrade(waiting);
        let access = self.modules.access.clone();
        let client = self.who.read_login(|login| *login != Login::default()).then(|| self.who.clone());
        move || waiting.strong_count() > 0 && client.as_ref().is_none_or(|who| access.check_login(who).is_ok())
    }

    /// Traces the log of a further version that a job calls, and that [`run`](Self::run) does not know.
    pub fn trace(&self, version: &Arc<dyn ModuleVersion>) -> Option<LogTrace> {
        let trace = LogTrace { topics: self.topics.clone()?, log: self.modules.traces.find(version) };
        let mut log = trace.log.lock();
        log.add_new_lines();
        log.running.push(trace.topics.clone());
        drop(log);
        Some(trace)
    }
}

impl Drop for LogTrace {
    fn drop(&mut self) {
        let mut log = self.log.lock();
        log.add_new_lines();
        if let Some(index) = log.running.iter().position(|topics| Arc::ptr_eq(topics, &self.topics)) {
            log.running.swap_remove(index);
        }
    }
}

impl LogTraces {
    fn find(&self, version: &Arc<dyn ModuleVersion>) -> Arc<Mutex<LogTopics>> {
        let mut all = self.0.lock();
        let address = Arc::as_ptr(version).addr();
        if !all.contains_key(&address) {
            all.retain(|_, log| log.lock().version.strong_count() > 0);
            let log = LogTopics { version: Arc::downgrade(version), running: Vec::new(), spans: VecDeque::new() };
            all.insert(address, Arc::new(Mutex::new(log)));
        }
        all[&address].clone()
    }
}

impl LogTopics {
    /// The number of the first line without topics.
    fn end(&self) -> u64 {
        self.spans.back().map_or(0, |(lines, _)| lines.end)
    }

    /// Gives the new lines the topics of all running jobs. It is called before a job begins or ends.
    fn add_new_lines(&mut self) {
        let start = self.end();
        let Some(last) = self.version.upgrade().and_then(|version| version.logs(start, usize::MAX).lines.pop()) else {
            return;
        };
        let topics: BTreeSet<_> = self.running.iter().flat_map(|topics| topics.iter()).cloned().collect();
        // The log has no more lines than this.
        if self.spans.len() > limits::MODULE_LOG_LINES_MAX {
            self.spans.pop_front();
        }
        self.spans.push_back((start..last.number + 1, topics.into_iter().collect()));
    }
}

pub(crate) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
