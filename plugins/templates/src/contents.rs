//! The files of projects: templates for each world and language, and the SDK and the contract.

use crate::{Language, World};

/// A path in the project, and the text, which may have placeholders.
pub(crate) type File = (String, &'static str);

/// Includes files of `plugins`, each with its path there.
macro_rules! files {
    ($($path:literal),+ $(,)?) => {
        &[$(($path, include_str!(concat!("../../", $path)))),+]
    };
}

/// The Rust SDK without its tests.
pub(crate) const RUST_SDK: &[(&str, &str)] = files![
    "sdk/src/aggregator.rs",
    "sdk/src/assignor.rs",
    "sdk/src/bindings.rs",
    "sdk/src/bindings/aggregator.rs",
    "sdk/src/bindings/assignor.rs",
    "sdk/src/bindings/base.rs",
    "sdk/src/bindings/partitioner.rs",
    "sdk/src/bindings/stateful.rs",
    "sdk/src/bindings/transform.rs",
    "sdk/src/export.rs",
    "sdk/src/host.rs",
    "sdk/src/layout.rs",
    "sdk/src/layout/answers.rs",
    "sdk/src/layout/batch.rs",
    "sdk/src/layout/events.rs",
    "sdk/src/layout/groups.rs",
    "sdk/src/layout/keys.rs",
    "sdk/src/layout/reader.rs",
    "sdk/src/layout/varint.rs",
    "sdk/src/layout/verdicts.rs",
    "sdk/src/lib.rs",
    "sdk/src/module.rs",
    "sdk/src/partitioner.rs",
    "sdk/src/pointer.rs",
    "sdk/src/random.rs",
    "sdk/src/stateful.rs",
    "sdk/src/testing.rs",
    "sdk/src/testing/stateful.rs",
    "sdk/src/transform.rs",
];

/// The contract.
pub(crate) const WIT: &[(&str, &str)] = files![
    "wit/0.1.0/aggregator.wit",
    "wit/0.1.0/assignor.wit",
    "wit/0.1.0/module.wit",
    "wit/0.1.0/partitioner.wit",
    "wit/0.1.0/transform.wit",
    "wit/0.1.0/types.wit",
    "wit/0.1.0/worlds.wit",
];

/// The second package of the contract, which depends on the first.
const STATEFUL_WIT: &[(&str, &str)] =
    files!["wit/stateful-0.1.0/aggregator-json.wit", "wit/stateful-0.1.0/stateful.wit"];

/// The third package, which has the worlds of new projects.
const CONTRACT_WIT: &[(&str, &str)] = files!["wit/0.2.0/records.wit"];

const JS_SDK: &[(&str, &str)] = files![
    "sdk-js/build.js",
    "sdk-js/globals.js",
    "sdk-js/levada-parts.js",
    "sdk-js/levada-values.js",
    "sdk-js/levada.d.ts",
    "sdk-js/levada.js",
    "sdk-js/testing.d.ts",
    "sdk-js/testing.js",
];

const PYTHON_SDK: &[(&str, &str)] = files!["sdk-python/levada.py", "sdk-python/levada_testing.py"];

/// The Go SDK without its tests. The broker adds the types of the contract.
const GO_SDK: &[(&str, &str)] = files![
    "sdk-go/abi_wasip1.go",
    "sdk-go/aggregator.go",
    "sdk-go/assignor.go",
    "sdk-go/build/main.go",
    "sdk-go/events.go",
    "sdk-go/go.mod",
    "sdk-go/module.go",
    "sdk-go/moment.go",
    "sdk-go/native.go",
    "sdk-go/partitioner.go",
    "sdk-go/record.go",
    "sdk-go/scan.go",
    "sdk-go/stateful.go",
    "sdk-go/structs.go",
    "sdk-go/system_wasip1.go",
    "sdk-go/transform.go",
    "sdk-go/value.go",
];

/// A stateful module runs only in a processor. These are the same in all languages.
const PROCESSOR: &[(&str, &str)] = files!["templates/all/processor.json", "templates/all/records.ndjson"];

/// Returns the files of a project.
pub(crate) fn files(world: World, language: Language) -> Vec<File> {
    let templates: &[(&str, &'static str)] = match language {
        Language::Rust => &[
            ("Cargo.toml", include_str!("../rust/Cargo.toml.in")),
            ("README.md", include_str!("../rust/README.md")),
            (".cargo/config.toml", include_str!("../rust/config.toml")),
            (".gitignore", "/target\n"),
            ("levada/sdk/Cargo.toml", include_str!("../rust/sdk-Cargo.toml.in")),
        ],
        Language::JavaScript => &[
            ("package.json", include_str!("../js/package.json.in")),
            ("README.md", include_str!("../js/README.md")),
            (".gitignore", "/node_modules\n/module.wasm\n"),
            ("module.test.js", js_test(world)),
        ],
        Language::Python => &[
            ("requirements.txt", include_str!("../python/requirements.txt")),
            ("README.md", include_str!("../python/README.md")),
            (".gitignore", "__pycache__\n/.venv\n/module.wasm\n"),
            ("test_app.py", python_test(world)),
        ],
        // The tests of JavaScript are also valid TypeScript.
        Language::TypeScript => &[
            ("package.json", include_str!("../ts/package.json.in")),
            ("tsconfig.json", include_str!("../ts/tsconfig.json.in")),
            ("README.md", include_str!("../js/README.md")),
            (".gitignore", "/node_modules\n/module.wasm\n"),
            ("module.test.ts", js_test(world)),
        ],
        Language::Go => &[
            ("go.mod", include_str!("../go/go.mod.in")),
            ("README.md", include_str!("../go/README.md")),
            (".gitignore", "/module.wasm\n"),
            ("main_test.go", go_test(world)),
        ],
    };
    let in_all = [("build.sh", include_str!("../all/build.sh.in")), (language.source_path(), source(world, language))];
    let mut files: Vec<_> = templates.iter().chain(&in_all).map(|(path, text)| ((*path).to_owned(), *text)).collect();
    files.extend(match language {
        Language::Rust => moved(RUST_SDK, "sdk/", "levada/sdk/"),
        Language::JavaScript | Language::TypeScript => moved(JS_SDK, "sdk-js/", "levada/"),
        Language::Python => moved(PYTHON_SDK, "sdk-python/", "levada/"),
        Language::Go => moved(GO_SDK, "sdk-go/", "levada/"),
    });
    match language {
        Language::Go => (),
        Language::Rust => files.extend(
            [WIT, STATEFUL_WIT, CONTRACT_WIT].into_iter().flat_map(|files| moved(files, "wit/", "levada/wit/")),
        ),
        Language::JavaScript | Language::TypeScript | Language::Python => {
            // The toolchains read one package, and find those that it depends on in `deps`.
            files.extend(moved(CONTRACT_WIT, "wit/0.2.0/", "levada/wit/"));
            files.extend(moved(STATEFUL_WIT, "wit/stateful-0.1.0/", "levada/wit/deps/stateful/"));
            files.extend(moved(WIT, "wit/0.1.0/", "levada/wit/deps/plugin/"));
        }
    }
    if world == World::Stateful {
        files.extend(moved(PROCESSOR, "templates/all/", ""));
    }
    files
}

/// The part of each README that says how to build and run the module.
pub(crate) const fn start(world: World) -> &'static str {
    match world {
        World::Stateful => concat!(include_str!("../all/start.md"), "\n", include_str!("../all/processor.md")),
        _ => include_str!("../all/start.md"),
    }
}

/// The text of the file with the module's own code.
pub(crate) const fn source(world: World, language: Language) -> &'static str {
    match language {
        Language::Rust => rust(world),
        Language::JavaScript => js(world),
        Language::Python => python(world),
        Language::TypeScript => ts(world),
        Language::Go => go(world),
    }
}

/// Replaces the first directories of the paths.
fn moved(files: &'static [(&str, &str)], from: &'static str, to: &'static str) -> impl Iterator<Item = File> + use<> {
    files.iter().map(move |(path, text)| (path.replacen(from, to, 1), *text))
}

const fn rust(world: World) -> &'static str {
    match world {
        World::Transform => include_str!("../rust/transform.rs"),
        World::Partitioner => include_str!("../rust/partitioner.rs"),
        World::Assignor => include_str!("../rust/assignor.rs"),
        World::Aggregator => include_str!("../rust/aggregator.rs"),
        World::Stateful => include_str!("../rust/stateful.rs"),
    }
}

const fn js(world: World) -> &'static str {
    match world {
        World::Transform => include_str!("../js/transform.js"),
        World::Partitioner => include_str!("../js/partitioner.js"),
        World::Assignor => include_str!("../js/assignor.js"),
        World::Aggregator => include_str!("../js/aggregator.js"),
        World::Stateful => include_str!("../js/stateful.js"),
    }
}

const fn ts(world: World) -> &'static str {
    match world {
        World::Transform => include_str!("../ts/transform.ts"),
        World::Partitioner => include_str!("../ts/partitioner.ts"),
        World::Assignor => include_str!("../ts/assignor.ts"),
        World::Aggregator => include_str!("../ts/aggregator.ts"),
        World::Stateful => include_str!("../ts/stateful.ts"),
    }
}

const fn js_test(world: World) -> &'static str {
    match world {
        World::Transform => include_str!("../js/transform.test.js"),
        World::Partitioner => include_str!("../js/partitioner.test.js"),
        World::Assignor => include_str!("../js/assignor.test.js"),
        World::Aggregator => include_str!("../js/aggregator.test.js"),
        World::Stateful => include_str!("../js/stateful.test.js"),
    }
}

const fn python(world: World) -> &'static str {
    match world {
        World::Transform => include_str!("../python/transform.py"),
        World::Partitioner => include_str!("../python/partitioner.py"),
        World::Assignor => include_str!("../python/assignor.py"),
        World::Aggregator => include_str!("../python/aggregator.py"),
        World::Stateful => include_str!("../python/stateful.py"),
    }
}

const fn python_test(world: World) -> &'static str {
    match world {
        World::Transform => include_str!("../python/test_transform.py"),
        World::Partitioner => include_str!("../python/test_partitioner.py"),
        World::Assignor => include_str!("../python/test_assignor.py"),
        World::Aggregator => include_str!("../python/test_aggregator.py"),
        World::Stateful => include_str!("../python/test_stateful.py"),
    }
}

const fn go(world: World) -> &'static str {
    match world {
        World::Transform => include_str!("../go/transform/main.go"),
        World::Stateful => include_str!("../go/stateful/main.go"),
        World::Partitioner => include_str!("../go/partitioner/main.go"),
        World::Assignor => include_str!("../go/assignor/main.go"),
        World::Aggregator => include_str!("../go/aggregator/main.go"),
    }
}

const fn go_test(world: World) -> &'static str {
    match world {
        World::Transform => include_str!("../go/transform/main_test.go"),
        World::Stateful => include_str!("../go/stateful/main_test.go"),
        World::Partitioner => include_str!("../go/partitioner/main_test.go"),
        World::Assignor => include_str!("../go/assignor/main_test.go"),
        World::Aggregator => include_str!("../go/aggregator/main_test.go"),
    }
}
