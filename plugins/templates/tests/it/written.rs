//! The files of a written project.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use levada_templates::{Language, World, WriteProjectError, write_project};

fn plugins() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn files_below(dir: &Path, base: &Path, found: &mut BTreeSet<PathBuf>) {
    for entry in fs::read_dir(dir).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files_below(&path, base, found);
        } else {
            found.insert(path.strip_prefix(base).expect("below it").to_owned());
        }
    }
}

fn all() -> impl Iterator<Item = (World, Language)> {
    Language::ALL.into_iter().flat_map(|language| World::ALL.map(|world| (world, language)))
}

#[test]
fn every_project_has_its_files_and_no_placeholders() {
    for (world, language) in all() {
        let dir = tempfile::tempdir().expect("a folder");
        let project = dir.path().join("deep/my-module");
        let written = write_project(&project, "my-module", world, language).expect("written");
        let mut found = BTreeSet::new();
        files_below(&project, &project, &mut found);
        assert_eq!(written.iter().cloned().collect::<BTreeSet<_>>(), found);
        for file in &written {
            let text = fs::read_to_string(project.join(file)).expect("readable");
            assert!(file.starts_with("levada") || !text.contains("{{"), "{file:?} of {world} in {language}");
        }
        let [readme, script] =
            ["README.md", "build.sh"].map(|name| fs::read_to_string(project.join(name)).expect("readable"));
        let commands = language.commands("my-module", world);
        assert!(readme.contains(&format!("```sh\n{}\n```", commands.join("\n"))), "{world} in {language}: {readme}");
        // `levada module new` and `cd` come before them.
        assert!(2 + commands.len() <= 5 && !commands.concat().contains(['&', ';']), "{commands:?}");
        assert!(
            script.ends_with(&format!("{}\n{}\n", language.build_command(world), language.test_command(world))),
            "{script}"
        );
        let words = commands.iter().flat_map(|command| command.split(' ')).chain(script.split_whitespace());
        for named in words.filter(|word| [".sh", "json", ".txt"].iter().any(|ending| word.ends_with(ending))) {
            assert!(found.contains(Path::new(named)), "{world} in {language} has no {named}");
        }
    }
}

#[test]
fn the_toolchain_of_a_script_language_finds_its_world_and_the_packages_that_it_needs() {
    for (world, language) in all().filter(|(_, language)| !matches!(language, Language::Rust | Language::Go)) {
        let dir = tempfile::tempdir().expect("a folder");
        let written = write_project(dir.path(), "m", world, language).expect("written");
        let text_of = |folder: &str| -> String {
            let files = written.iter().filter(|file| file.parent() == Some(Path::new(folder)));
            files.map(|file| fs::read_to_string(dir.path().join(file)).expect("readable")).collect()
        };
        let own = text_of("");
        let package = text_of("levada/wit");
        let name = own.split([' ', '"']).find(|word| word.starts_with(world.name()) && word.ends_with("-module"));
        assert!(package.contains(&format!("world {} {{", name.expect("a world"))), "{world} in {language}");
        assert!(text_of("levada/wit/deps/plugin").contains("package levada:plugin@0.1.0;"));
        assert!(text_of("levada/wit/deps/stateful").contains("package levada:stateful@0.1.0;"));
    }
}

#[test]
fn a_project_has_the_whole_sdk_and_the_whole_contract() {
    let dir = tempfile::tempdir().expect("a folder");
    write_project(dir.path(), "m", World::Transform, Language::Rust).expect("written");
    let mut source = BTreeSet::new();
    let mut copy = BTreeSet::new();
    for folder in ["sdk/src", "wit"] {
        files_below(&plugins().join(folder), &plugins(), &mut source);
        files_below(&dir.path().join("levada").join(folder), &dir.path().join("levada"), &mut copy);
    }
    // Vectors and layouts are only for authors of SDKs.
    source.retain(|file| {
        file.extension().is_some_and(|kind| kind == "rs" || kind == "wit") && !file.ends_with("vectors.rs")
    });
    assert_eq!(source, copy);
    for file in source {
        let [original, copied] =
            [plugins(), dir.path().join("levada")].map(|base| fs::read_to_string(base.join(&file)).expect("readable"));
        assert_eq!(original, copied, "{file:?}");
    }
}

#[test]
fn a_project_in_go_has_the_whole_sdk_without_its_tests() {
    let dir = tempfile::tempdir().expect("a folder");
    write_project(dir.path(), "m", World::Stateful, Language::Go).expect("written");
    let [mut source, copy] = [plugins().join("sdk-go"), dir.path().join("levada")].map(|folder| {
        let mut found = BTreeSet::new();
        files_below(&folder, &folder, &mut found);
        found
    });
    source.retain(|file| !file.starts_with("testdata") && !file.to_string_lossy().ends_with("_test.go"));
    assert_eq!(source, copy);
}

#[test]
fn the_copied_sdk_has_the_same_dependencies_as_the_workspaces_sdk() {
    let [root, own, copied] = ["../Cargo.toml", "sdk/Cargo.toml", "templates/rust/sdk-Cargo.toml.in"]
        .map(|path| fs::read_to_string(plugins().join(path)).expect("readable").parse::<toml::Table>().expect("TOML"));
    let shared = root["workspace"]["dependencies"].as_table().expect("a table");
    let copied = copied["dependencies"].as_table().expect("a table");
    let own = own["dependencies"].as_table().expect("a table");
    assert_eq!(own.keys().collect::<Vec<_>>(), copied.keys().collect::<Vec<_>>());
    for (name, dependency) in copied {
        let [copied, shared] = [dependency, &shared[name]].map(|entry| entry.get("version").unwrap_or(entry));
        assert_eq!(copied, shared, "{name}");
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn existing_files_are_not_overwritten() {
    let dir = tempfile::tempdir().expect("a folder");
    fs::write(dir.path().join("own.txt"), "mine").expect("written");
    let errors = ["", "own.txt", "own.txt/below"].map(|path| {
        write_project(&dir.path().join(path), "m", World::Transform, Language::Rust).expect_err("rejected")
    });
    assert_matches!(
        errors,
        [WriteProjectError::Occupied(_), WriteProjectError::Occupied(_), WriteProjectError::Io { .. }]
    );
    assert_eq!(fs::read_dir(dir.path()).expect("a folder").count(), 1);
}

#[test]
fn every_module_name_becomes_a_valid_package_name() {
    let long = "a".repeat(249);
    for (name, package) in
        [("my-module", "my-module"), ("Quake_Alarm.2", "Quake_Alarm-2"), ("7", "module-7"), (&long, &long[..64])]
    {
        let dir = tempfile::tempdir().expect("a folder");
        write_project(dir.path(), name, World::Transform, Language::Rust).expect("written");
        let text = fs::read_to_string(dir.path().join("Cargo.toml")).expect("readable");
        let manifest: toml::Table = text.parse().expect("TOML");
        assert_eq!(manifest["package"]["name"].as_str(), Some(package));
    }
}

#[test]
fn worlds_and_languages_are_parsed_from_their_names() {
    for (world, language) in all() {
        assert_eq!(world.to_string().parse(), Ok(world));
        assert_eq!(language.to_string().parse(), Ok(language));
    }
    let error = "zig".parse::<Language>().expect_err("rejected");
    assert_eq!(error, "unknown language \"zig\": expected one of rust, js, python, ts, go");
    assert!("filter".parse::<World>().expect_err("rejected").contains("transform, partitioner"));
}
