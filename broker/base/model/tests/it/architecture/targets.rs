//! A library is compiled for unit tests or doc tests exactly if it has some. Without any, that would cost time; with
//! some, cargo would skip them without a word.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::{list_of, packages, rust_files, text_of};

#[test]
fn cargo_runs_all_unit_tests_and_doc_tests_and_builds_no_empty_set() {
    let mut wrong = Vec::new();
    for package in packages() {
        for library in list_of(&package["targets"]).iter().filter(|target| is_library(target)) {
            let source = source_of(library);
            for (setting, is_needed) in [("test", has_unit_test(&source)), ("doctest", has_doc_test(&source))] {
                if library[setting] != is_needed {
                    wrong.push(format!(
                        "{} needs `{setting} = {is_needed}` in [lib]",
                        text_of(&package["manifest_path"])
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn tests_are_found_in_all_their_spellings() {
    for source in ["#[test]", "    #[tokio::test(start_paused = true)]", "#[cfg(test)]", "#[cfg(all(test, unix))]"] {
        assert!(has_unit_test(source), "{source}");
    }
    assert!(!has_unit_test("#[cfg(feature = \"testing\")]\n/// A #[test] can use it."));
    for source in ["/// ```\n/// f();\n/// ```", "//! ```no_run\n//! ```", "#![doc = include_str!(\"a.md\")]"] {
        assert!(has_doc_test(source), "{source}");
    }
    assert!(!has_doc_test("//! ```text\n//! a picture\n//! ```"));
}

fn is_library(target: &Value) -> bool {
    list_of(&target["kind"]).iter().any(|kind| ["lib", "rlib", "proc-macro"].contains(&text_of(kind).as_str()))
}

/// The text of all files in the folder of a library.
fn source_of(library: &Value) -> String {
    let mut files = Vec::new();
    rust_files(Path::new(&text_of(&library["src_path"])).parent().expect("a folder"), &mut files);
    files.iter().map(|file| fs::read_to_string(file).expect("readable")).collect()
}

fn has_unit_test(source: &str) -> bool {
    let mut attributes = source.lines().map(str::trim_start).filter(|line| line.starts_with("#["));
    attributes.any(|attribute| attribute.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == "test"))
}

fn has_doc_test(source: &str) -> bool {
    let comments =
        source.lines().map(str::trim_start).filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let fences = comments.filter_map(|comment| comment.trim_start().strip_prefix("```"));
    // Each second fence ends a block.
    fences.step_by(2).any(|language| !["text", "json", "sh", "sql", "toml"].contains(&language))
        || source.contains("doc = include_str!")
}
