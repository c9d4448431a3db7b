//! The languages and the worlds of projects, and the commands for each.

use std::fmt;
use std::str::FromStr;

/// The extension point that a module implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum World {
    /// Passes, drops, changes or rejects records.
    Transform,
    /// Chooses the partition of records that name none.
    Partitioner,
    /// Assigns partitions to the members of a group.
    Assignor,
    /// Computes values from the records of groups and windows.
    Aggregator,
    /// Handles the records of each key with a state and a timer.
    Stateful,
}

/// The language of a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// Rust, with the crate `levada-plugin`.
    Rust,
    /// JavaScript, with `levada.js` and componentize-qjs.
    JavaScript,
    /// Python, with `levada.py` and componentize-py.
    Python,
    /// TypeScript, with the SDK and the tools of JavaScript.
    TypeScript,
    /// Go, with the package `levada` and its command `levada/build`.
    Go,
}

impl World {
    /// All worlds.
    pub const ALL: [Self; 5] = [Self::Transform, Self::Partitioner, Self::Assignor, Self::Aggregator, Self::Stateful];

    /// The name in commands and in the HTTP API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Transform => "transform",
            Self::Partitioner => "partitioner",
            Self::Assignor => "assignor",
            Self::Aggregator => "aggregator",
            Self::Stateful => "stateful",
        }
    }

    /// What a module of this world is, for the start of a sentence.
    pub(crate) const fn in_words(self) -> &'static str {
        match self {
            Self::Transform => "A transform",
            Self::Partitioner => "A partitioner",
            Self::Assignor => "An assignor",
            Self::Aggregator => "An aggregator",
            Self::Stateful => "A stateful module",
        }
    }
}

impl Language {
    /// All languages.
    pub const ALL: [Self; 5] = [Self::Rust, Self::JavaScript, Self::Python, Self::TypeScript, Self::Go];

    /// The name in commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Rust => "rust",
            Self::JavaScript => "js",
            Self::Python => "python",
            Self::TypeScript => "ts",
            Self::Go => "go",
        }
    }

    /// The path of the file with the module's own code.
    pub(crate) const fn source_path(self) -> &'static str {
        match self {
            Self::Rust => "src/lib.rs",
            Self::JavaScript => "module.js",
            Self::Python => "app.py",
            Self::TypeScript => "module.ts",
            Self::Go => "main.go",
        }
    }

    /// The commands that take a new project to a tested module that runs in the broker, for the project's directory.
    /// `build.sh` has those of the next functions.
    #[must_use]
    pub fn commands(self, name: &str, world: World) -> Vec<String> {
        let mut commands =
            vec!["sh build.sh".to_owned(), format!("levada module push {name} {} --activate", self.wasm())];
        if world == World::Stateful {
            commands.push(format!("levada processor put {name} processor.json --create-topics"));
        }
        commands
    }

    /// The command that installs the tools for a build, for the project's directory.
    #[must_use]
    pub const fn install_command(self) -> &'static str {
        match self {
            Self::Rust => "rustup target add wasm32-wasip1",
            Self::JavaScript | Self::TypeScript => "npm install",
            // Many systems do not allow packages in their own Python.
            Self::Python => "python3 -m venv .venv && . .venv/bin/activate && pip install -r requirements.txt",
            Self::Go => "go mod tidy",
        }
    }

    /// The command that runs the unit tests, for the project's directory.
    pub(crate) const fn unit_test_command(self) -> &'static str {
        match self {
            Self::Rust => "cargo test",
            Self::JavaScript | Self::TypeScript => "npm test",
            Self::Python => "PYTHONPATH=levada python3 -m unittest",
            Self::Go => "go test ./...",
        }
    }

    /// The command that builds the module, for the project's directory.
    #[must_use]
    pub fn build_command(self, world: World) -> String {
        match self {
            Self::Rust => "cargo build --release --target wasm32-wasip1".to_owned(),
            Self::JavaScript | Self::TypeScript => "npm run build".to_owned(),
            Self::Python => format!(
                "componentize-py -d levada/wit -w {} componentize -p . -p levada app -o module.wasm",
                self.wit_world(world)
            ),
            Self::Go => format!("go run levada/build {}", self.wit_world(world)),
        }
    }

    /// The command that runs the built module with sample input, for the project's directory.
    #[must_use]
    pub fn test_command(self, world: World) -> String {
        let (input, options) = match (world, self) {
            (World::Transform, Self::Rust) => (r#"{"amount":12}"#, r#" --config '{"field":"/amount","at_least":10}'"#),
            (World::Transform, _) => (r#"{"amount":12}"#, r#" --config '{"at_least":10}'"#),
            (World::Partitioner, _) => (r#"acme:1={"amount":12}"#, " --key-separator ="),
            (World::Assignor, _) => (
                r#"{"members":[{"member_id":"a"},{"member_id":"b"}],"topics":[{"topic":"orders","partitions":3}]}"#,
                "",
            ),
            (World::Aggregator, Self::Rust) => {
                (r#"acme={"amount":12}"#, r#" --key-separator = --config '{"field":"/amount"}'"#)
            }
            (World::Aggregator, _) => (r#"acme={"amount":12}"#, " --key-separator ="),
            (World::Stateful, _) => {
                let options = "--processor processor.json --file records.ndjson --until 2026-01-01T12:10:00Z";
                return format!("levada module test {} {options}", self.wasm());
            }
        };
        format!("echo '{input}' | levada module test {} --world {world}{options}", self.wasm())
    }

    /// The path of the built module in the project.
    #[must_use]
    pub const fn wasm(self) -> &'static str {
        match self {
            Self::Rust => "target/wasm32-wasip1/release/module.wasm",
            Self::JavaScript | Self::Python | Self::TypeScript | Self::Go => "module.wasm",
        }
    }

    /// The world of the contract. Script languages get JSON where that is faster than bytes.
    pub(crate) const fn wit_world(self, world: World) -> &'static str {
        match (world, self) {
            (World::Transform, Self::Rust | Self::Go) => "transform-module",
            (World::Transform, _) => "transform-json-module",
            (World::Partitioner, _) => "partitioner-module",
            (World::Assignor, _) => "assignor-module",
            (World::Aggregator, Self::Rust | Self::Go) => "aggregator-module",
            (World::Aggregator, _) => "aggregator-json-module",
            (World::Stateful, _) => "stateful-module",
        }
    }
}

impl fmt::Display for World {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl fmt::Display for Language {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl FromStr for World {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|world| world.name() == text);
        found.ok_or_else(|| format!("unknown world {text:?}: expected one of {}", Self::ALL.map(Self::name).join(", ")))
    }
}

impl FromStr for Language {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|language| language.name() == text);
        found.ok_or_else(|| {
            format!("unknown language {text:?}: expected one of {}", Self::ALL.map(Self::name).join(", "))
        })
    }
}
