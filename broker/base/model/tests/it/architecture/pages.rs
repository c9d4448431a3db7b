//! All Markdown pages, compared with the repository: each link, image, anchor and path exists. On the pages for
//! developers, each name is also defined in the file that is named before it. Not here: the syntax of Markdown
//! (`markdown`).

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::layers::LAYERS;
use super::markdown::{anchors, code_spans, items, links};
use super::{root, rust_files};

const ARCHITECTURE: &str = "broker/docs/internals/architecture.md";
const DEVELOPER_PAGES: [&str; 2] = [ARCHITECTURE, "broker/docs/internals/contributing.md"];
/// Paths begin with one of these.
const FOLDERS: [&str; 6] = ["broker/", "runtime/", "plugins/", "openapi/", "web/", ".ci/"];
/// Folders that tools write. Their pages are not ours.
const UNTRACKED: [&str; 6] = [".git", ".venv", "generated", "node_modules", "target", "test-results"];
/// The words before a name in its definition.
const DEFINITIONS: [&str; 9] = ["fn", "struct", "enum", "trait", "type", "const", "static", "mod", "macro_rules"];
const README_WORDS_MAX: usize = 1_000;
/// The pages for contributors. The site and the packages leave them out.
const INTERNALS: &str = "broker/docs/internals";
/// The folders with the pages for users.
const USER_FOLDERS: [&str; 3] = ["broker/docs", "plugins", "openapi"];
const MONITORING: &str = "broker/docs/operate/monitoring.md";

#[test]
fn every_link_and_path_of_a_page_exists() {
    let mut wrong = Vec::new();
    for page in pages() {
        let text = read(&page);
        for fault in wrong_links(&page, &text).into_iter().chain(wrong_paths(&text)) {
            wrong.push(format!("{}: {fault}", page.display()));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn every_page_that_a_comment_cites_exists() {
    let mut files = Vec::new();
    for top in ["broker", "runtime", "plugins"] {
        rust_files(&root().join(top), &mut files);
    }
    let mut wrong = Vec::new();
    for file in files {
        let text = read(&file);
        let cited = text.lines().filter(|line| line.trim_start().starts_with("//")).flat_map(code_spans);
        let faults = cited.filter(|code| code.starts_with("broker/docs/")).filter_map(check_path);
        wrong.extend(faults.map(|fault| format!("{}: {fault}", file.display())));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn every_page_of_the_manual_is_linked_from_another_page() {
    let pages = pages();
    let mut linked = BTreeSet::new();
    for page in &pages {
        let files = links(&read(page)).into_iter().filter_map(|link| resolve(page, &link).0.canonicalize().ok());
        linked.extend(files.filter(|file| file != page));
    }
    let manual = root().join("broker/docs");
    let unlinked: Vec<_> = pages.iter().filter(|page| page.starts_with(&manual) && !linked.contains(*page)).collect();
    assert!(unlinked.is_empty(), "no page links to {unlinked:#?}");
}

#[test]
fn every_alert_links_to_the_section_that_names_it() {
    let rules = read(&root().join("broker/program/deploy/monitoring/alerts.yml"));
    let page = read(&root().join(MONITORING));
    let alerts: Vec<_> = rules.split("- alert: ").skip(1).collect();
    for alert in &alerts {
        let name = alert.lines().next().expect("a name");
        let (before, _) = page.split_once(&format!("`{name}`")).unwrap_or_else(|| panic!("no section names {name}"));
        let heading = before.lines().rfind(|line| line.starts_with('#')).expect("a heading");
        let anchor = anchors(heading).pop_first().expect("an anchor");
        let link = format!("runbook_url: file:///usr/share/doc/levada/manual/operate/monitoring.html#{anchor}\n");
        assert!(alert.contains(&link), "{name} needs {link}");
    }
    assert_eq!(page.matches("`Levada").count(), alerts.len(), "the page names each alert once, and no others");
}

#[test]
fn the_readme_is_short() {
    let words = count_words(&root().join("README.md"));
    assert!(words <= README_WORDS_MAX, "the README has {words} words; move some to a page of the manual");
}

#[test]
fn no_page_for_users_links_to_the_internals() {
    let internals = root().join(INTERNALS);
    let mut wrong = Vec::new();
    for page in pages() {
        if page.starts_with(&internals) || !USER_FOLDERS.iter().any(|folder| page.starts_with(root().join(folder))) {
            continue;
        }
        for link in links(&read(&page)) {
            if resolve(&page, &link).0.canonicalize().is_ok_and(|file| file.starts_with(&internals)) {
                wrong.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "state these facts in the manual, which is installed without the internals: {wrong:#?}");
}

#[test]
fn the_pages_for_developers_name_only_what_exists() {
    for page in DEVELOPER_PAGES {
        let wrong = wrong_names(&read(&root().join(page)));
        assert!(wrong.is_empty(), "{page}:\n{}", wrong.join("\n"));
    }
}

#[test]
fn the_architecture_page_names_every_crate() {
    let text = read(&root().join(ARCHITECTURE));
    for top in LAYERS {
        for entry in fs::read_dir(root().join(top)).expect("a folder of the repository") {
            let entry = entry.expect("an entry");
            let path = format!("{top}/{}", entry.file_name().to_str().expect("plain text"));
            let is_crate = entry.path().join("Cargo.toml").exists();
            assert!(!is_crate || text.contains(&format!("| `{path}` |")), "{ARCHITECTURE} has no row for {path}");
        }
    }
}

#[test]
fn wrong_links_images_and_anchors_are_found() {
    let text = "[a](design/log.md#the-journal) [b](#the-crates) [c](formats) [d](https://example.com/#x) [e](nothing.md)\n\
                [f](design/log.md#nothing) [g](#nothing) ![h](nothing.png) <img src=\"nothing.webp\">";
    let expected = [
        "nothing.md does not exist",
        "design/log.md#nothing names no heading",
        "#nothing names no heading",
        "nothing.png does not exist",
        "nothing.webp does not exist",
    ];
    assert_eq!(wrong_links(&root().join(ARCHITECTURE), text), expected);
}

#[test]
fn wrong_paths_and_names_are_found_in_paragraphs_lists_and_tables() {
    let file = "broker/base/model/tests/it/architecture/pages.rs";
    let page = format!(
        "`{file}` has `defines`,\nand `DEFINITIONS`, with `cargo test`.\n\n- `{file}`: `missing`\n- `read`\n\
         | a | `broker/nothing.rs --flag` | `.ci/run --flag` |\n```sh\n`web/unchecked`\n```\n1. `broker/base/model`: `root`\n"
    );
    assert_eq!(wrong_paths(&page), ["broker/nothing.rs does not exist"]);
    let expected = [
        format!("{file} does not define `missing`"),
        "`read`: name its file before it".to_owned(),
        "broker/base/model does not define `root`".to_owned(),
    ];
    assert_eq!(wrong_names(&page), expected);
}

fn pages() -> Vec<PathBuf> {
    let mut pages = Vec::new();
    let mut folders = vec![root()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder of the repository") {
            let entry = entry.expect("an entry");
            let path = entry.path();
            if entry.file_type().expect("its type").is_dir() && !UNTRACKED.iter().any(|name| path.ends_with(name)) {
                folders.push(path);
            } else if is_page(&path) {
                pages.push(path);
            }
        }
    }
    assert!(pages.contains(&root().join(ARCHITECTURE)), "the search looks in the right place");
    pages
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// Counts as `wc -w` does, so code and the bars of tables are words too.
fn count_words(page: &Path) -> usize {
    read(page).split_whitespace().count()
}

fn wrong_links(page: &Path, text: &str) -> Vec<String> {
    links(text).iter().filter_map(|link| check_link(page, link)).collect()
}

fn wrong_paths(text: &str) -> Vec<String> {
    items(text).iter().flat_map(|item| code_spans(item)).filter(|code| is_path(code)).filter_map(check_path).collect()
}

fn is_path(code: &str) -> bool {
    FOLDERS.iter().any(|folder| code.starts_with(folder))
}

/// A path begins at the root, as a link of the README does. Arguments of a script may follow it.
fn check_path(code: &str) -> Option<String> {
    check_link(&root().join("README.md"), code.split_whitespace().next()?)
}

/// What is wrong with a link of a page.
fn check_link(page: &Path, link: &str) -> Option<String> {
    let (file, anchor) = resolve(page, link);
    if !file.exists() {
        return Some(format!("{link} does not exist"));
    }
    let anchor = anchor?;
    if !is_page(&file) {
        return None;
    }
    (!anchors(&read(&file)).contains(anchor)).then(|| format!("{link} names no heading"))
}

/// The file and the anchor of a link.
fn resolve<'a>(page: &Path, link: &'a str) -> (PathBuf, Option<&'a str>) {
    match link.split_once('#') {
        Some(("", anchor)) => (page.to_owned(), Some(anchor)),
        Some((path, anchor)) => (page.with_file_name(path), Some(anchor)),
        None => (page.with_file_name(link), None),
    }
}

/// The names of a page that the file before them does not define.
fn wrong_names(page: &str) -> Vec<String> {
    let mut wrong = Vec::new();
    for item in items(page) {
        let mut file = None;
        for code in code_spans(&item) {
            if is_path(code) {
                file = Some(code);
            } else if code.chars().all(|char| char.is_alphanumeric() || char == '_') {
                match file {
                    None => wrong.push(format!("`{code}`: name its file before it")),
                    Some(file) if !defines(file, code) => wrong.push(format!("{file} does not define `{code}`")),
                    Some(_) => {}
                }
            }
        }
    }
    wrong
}

fn defines(file: &str, name: &str) -> bool {
    let text = fs::read_to_string(root().join(file)).unwrap_or_default();
    let words: Vec<_> = text.split(|char: char| !char.is_alphanumeric() && char != '_').collect();
    let words: Vec<_> = words.into_iter().filter(|word| !word.is_empty()).collect();
    words.windows(2).any(|pair| DEFINITIONS.contains(&pair[0]) && pair[1] == name)
}
