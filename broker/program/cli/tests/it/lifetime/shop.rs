//! One lifetime of the shop: its state, its history, and the check of the rule. Not here: the entries of the three
//! lists.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use levada_harness::{Pace, Wait};
use levada_history::Dice;
use serde_json::{Value, json};

use super::consumers::Consumers;
use super::model::{Model, Rows, sum_up};
use super::project::{ADS_QUERY, Project};
use super::readers::{self, Reader};
use super::site::{Login, NODES, Request, Site, list};
use super::writers::{self, WRITERS};
use super::{database, deployment, shuffled};
use crate::program::PATIENCE;

/// A reader that is still wrong after this time violates the rule.
const SETTLING_MAX: Duration = PATIENCE;

pub(super) struct Shop {
    pub(super) site: Site,
    pub(super) model: Model,
    pub(super) dice: Dice,
    pub(super) consumers: Consumers,
    /// The files before the last edit.
    pub(super) earlier_project: Project,
    /// The requests that the broker must recognize if their senders repeat them, by the names of their streams.
    pub(super) repeatable: Vec<(&'static str, Request)>,
    /// The errors of each reader that are reported already. They do not hide its further errors.
    reported: BTreeMap<&'static str, BTreeSet<String>>,
    report: Report,
}

/// A report that is printed when the test fails for any reason.
struct Report {
    seed: u64,
    begun: Instant,
    history: Vec<String>,
    violations: usize,
}

impl Shop {
    pub(super) fn open(seed: u64, dice: Dice) -> Self {
        let report = Report { seed, begun: Instant::now(), history: Vec::new(), violations: 0 };
        let mut shop = Self {
            site: Site::start(),
            model: Model::new(),
            dice,
            consumers: Consumers::default(),
            earlier_project: Project::first(),
            repeatable: Vec::new(),
            reported: BTreeMap::new(),
            report,
        };
        shop.begin("the shop opens");
        if database::exists() {
            database::create();
        }
        assert!(deployment::apply(&mut shop, Project::first()), "the first apply succeeds");
        shop.site.call(Login::Ads, "POST /v1/sql", json!({ "sql": ADS_QUERY }));
        writers::load(&mut shop);
        shop
    }

    /// Begins the step of an event. Its requests go to another node.
    pub(super) fn begin(&mut self, event: &str) {
        self.site.revive();
        self.site.door = *self.dice.pick(&NODES);
        let seconds = self.report.begun.elapsed().as_secs();
        self.report.history.push(format!("{event} (at node {}, after {seconds} s)", self.site.door));
    }

    /// Adds a detail of the event to the history.
    pub(super) fn note(&mut self, detail: &str) {
        self.report.history.push(format!("    {detail}"));
    }

    pub(super) fn violate(&mut self, violation: &str) {
        self.report.violations += 1;
        self.note(&format!("VIOLATION: {violation}"));
    }

    /// Lets all writers write, in any order. Returns the names of those that got an acknowledgement.
    pub(super) fn write(&mut self) -> Vec<&'static str> {
        let mut acknowledged = Vec::new();
        for writer in shuffled(&mut self.dice, writers::all()) {
            match (writer.write)(self) {
                Ok(()) => acknowledged.push(writer.name),
                Err(problem) => self.violate(&format!("{} is refused: {problem}", writer.name)),
            }
        }
        acknowledged
    }

    /// The senders repeat their oldest and their newest requests. The model stays as it is.
    pub(super) fn repeat_requests(&mut self) {
        let count = self.repeatable.len();
        for index in (0..count).filter(|index| *index < WRITERS.len() || index + WRITERS.len() >= count) {
            if let Err(problem) = self.site.send(&self.repeatable[index].1) {
                self.violate(&format!("a repeated request is refused: {problem}"));
            }
        }
    }

    /// Checks the readers that keep up with the writes. When they are right, all is quiet.
    pub(super) fn check_followers(&mut self) -> Vec<&'static str> {
        self.check(|reader| !reader.is_behind)
    }

    /// Lets the readers that are behind catch up, and checks them.
    pub(super) fn check_laggards(&mut self) -> Vec<&'static str> {
        self.check(|reader| reader.is_behind)
    }

    /// Resumes all processors and stored queries that have stopped.
    pub(super) fn resume_processors(&mut self) {
        let listed = self.site.call(Login::Operator, "GET /v1/processors", Value::Null);
        for processor in list(&listed["processors"]).iter().filter(|processor| processor["state"] != "running") {
            let name = processor["name"].as_str().expect("it has a name");
            self.site.call(Login::Operator, &format!("POST /v1/processors/{name}/resume"), Value::Null);
        }
    }

    pub(super) fn close(self) {
        assert_eq!(self.report.violations, 0, "the lifetime has violations");
    }

    /// Reads until each reader follows the rule. Returns the names of those that must have rows: the others prove
    /// little.
    pub(super) fn check(&mut self, is_meant: fn(&Reader) -> bool) -> Vec<&'static str> {
        let readers: Vec<_> = readers::all().into_iter().filter(|reader| is_meant(reader)).collect();
        let begun = Instant::now();
        let pace = Pace::Slowing { first: Duration::from_millis(50), divisor: 2, max: Duration::from_secs(5) };
        let mut open = readers.clone();
        Wait::within(Duration::MAX).at(pace).block_until("the readers are right or reported", || {
            let is_last = begun.elapsed() > SETTLING_MAX;
            open.retain(|reader| {
                let mut errors = self.judge(reader);
                let reported = self.reported.entry(reader.name).or_default();
                errors.retain(|error| !reported.contains(error));
                if is_last && !errors.is_empty() {
                    reported.extend(errors.clone());
                    self.violate(&format!("{} ({}): {}", reader.name, reader.of, abridged(&errors)));
                }
                !is_last && !errors.is_empty()
            });
            open.is_empty()
        });
        let tested = readers.into_iter().filter(|reader| !(reader.due)(&self.model, reader.of).is_empty());
        tested.map(|reader| reader.name).collect()
    }

    /// The rule, in both directions.
    fn judge(&mut self, reader: &Reader) -> Vec<String> {
        let seen = match (reader.read)(self, reader) {
            Ok(seen) => seen,
            Err(problem) => return vec![format!("cannot read: {problem}")],
        };
        let is_warned = !seen.warnings.is_empty();
        if is_warned && self.model.flaw(reader.of).is_some() {
            return Vec::new();
        }
        let mut errors = differences(&seen.rows, (reader.due)(&self.model, reader.of));
        errors.extend(seen.warnings.iter().map(|warning| format!("a warning without a reason: {warning}")));
        errors
    }
}

impl Drop for Report {
    #[expect(clippy::print_stderr, reason = "it is the report of a test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            let form = levada_soak::quick_or_full("", " LEVADA_FULL=1");
            eprintln!("{}\nreplay it with LEVADA_FIRST_SEED={}{form}", self.history.join("\n"), self.seed);
        }
    }
}

fn differences(seen: &Rows, due: Rows) -> Vec<String> {
    let excess = sum_up(seen.clone().into_iter().chain(due.into_iter().map(|(key, number)| (key, -number))));
    excess.iter().map(|(key, excess)| format!("{key} is off by {excess:+}")).collect()
}

/// The last errors are the warnings.
fn abridged(errors: &[String]) -> String {
    match errors {
        [first, second, between @ .., last] if between.len() > 3 => {
            format!("{first}; {second}; {} more; {last}", between.len())
        }
        _ => errors.join("; "),
    }
}
