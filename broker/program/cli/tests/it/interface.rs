//! Programs that use the previous release keep working: nothing of its HTTP API, its command line or its metrics
//! vanishes or becomes required by accident.
//!
//! `tests/releases` has the listing of that release, and its README says how to make a break. Not here: what a request
//! or a flag does.

mod help;
mod openapi;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use crate::program::{Server, http_client, write_file};

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/releases");
/// The listing of the program under test, from which a release gets its file.
const CURRENT: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/interface.txt");
/// Separates the columns of a line: an item, and then its facts.
const SEPARATOR: &str = " | ";
/// Begins a fact that names what the caller must give. Such a fact may vanish, but an old item must not get a new one.
const REQUIRES: &str = "requires ";

/// The items of an interface, such as an operation, a field or a flag, each with the facts that a program can depend
/// on.
#[derive(Default)]
struct Listing(BTreeMap<String, BTreeSet<String>>);

impl Listing {
    fn parse(text: &str) -> Self {
        let mut listing = Self::default();
        for line in text.lines() {
            let mut columns = line.split(SEPARATOR);
            listing.add(columns.next().expect("an item"), columns);
        }
        listing
    }

    fn to_text(&self) -> String {
        let mut text = String::new();
        for (item, facts) in &self.0 {
            text.push_str(item);
            text.extend(facts.iter().flat_map(|fact| [SEPARATOR, fact]));
            text.push('\n');
        }
        text
    }

    /// Adds an item if it is new, and these facts to it.
    fn add(&mut self, item: &str, facts: impl IntoIterator<Item = impl Into<String>>) {
        self.0.entry(item.to_owned()).or_default().extend(facts.into_iter().map(Into::into));
    }

    fn add_metrics(&mut self, page: &str) {
        for (name, kind) in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')) {
            self.add(&format!("metric {name}"), [kind]);
        }
    }

    /// The changes since a release that break a program which uses it.
    fn breaks_since(&self, release: &Self) -> Vec<String> {
        let mut breaks = Vec::new();
        for (item, old) in &release.0 {
            let Some(new) = self.0.get(item) else {
                breaks.push(format!("`{item}` is gone"));
                continue;
            };
            let lost = old.difference(new).filter(|fact| !fact.starts_with(REQUIRES));
            breaks.extend(lost.map(|fact| format!("`{item}` has lost `{fact}`")));
            let required = new.difference(old).filter(|fact| fact.starts_with(REQUIRES));
            breaks.extend(required.map(|fact| format!("`{item}` now {fact}")));
        }
        breaks
    }
}

async fn read_page(server: &Server, path: &str) -> String {
    let response = http_client().get(format!("{}{path}", server.url)).send().await.expect("a response");
    response.error_for_status().expect("a success").text().await.expect("a page")
}

#[tokio::test]
async fn nothing_of_the_previous_release_vanishes_or_becomes_required() {
    let server = Server::new(&[]);
    let mut current = Listing::default();
    let document = serde_json::from_str(&read_page(&server, "/openapi.json").await).expect("JSON");
    openapi::add_operations(&mut current, &document);
    help::add_command(&mut current, &[]);
    current.add_metrics(&read_page(&server, "/metrics").await);
    write_file(Path::new(CURRENT), current.to_text());

    let files = fs::read_dir(RELEASES).expect("a folder").map(|entry| entry.expect("an entry").path());
    let releases: Vec<_> = files.filter(|file| file.extension().is_some_and(|extension| extension == "txt")).collect();
    let [release] = &releases[..] else { panic!("{RELEASES} must have one listing") };
    let breaks = current.breaks_since(&Listing::parse(&fs::read_to_string(release).expect("a listing")));
    let remedy = "if that is intended, edit the listing and add the break to CHANGELOG.md";
    assert!(breaks.is_empty(), "since {}:\n{}\n{remedy}", release.display(), breaks.join("\n"));
}

#[test]
fn additions_and_dropped_requirements_break_nothing_but_losses_and_new_requirements_do() {
    let release = Listing::parse("a | x | requires y\nb\n");
    assert!(Listing::parse("a | x | z\nb\nc | requires y\n").breaks_since(&release).is_empty());
    let breaks = Listing::parse("a | requires y | requires z\n").breaks_since(&release);
    assert_eq!(breaks, ["`a` has lost `x`", "`a` now requires z", "`b` is gone"]);
}
