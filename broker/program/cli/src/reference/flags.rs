//! The page of flags and the commented configuration file, both from the definition of the command line.

use std::collections::BTreeMap;

use clap::{Arg, Command, CommandFactory as _};
use levada_node::NodeOptions;
use toml::Table;

use super::{Page, assert_committed, code, escape, wrap};
use crate::Cli;
use crate::config::{ServeConfig, ServeFlags};
use crate::connection::PACKAGE_DATA_DIR as DATA_DIR;

#[test]
fn the_page_of_flags_is_up_to_date() {
    let cli = command_line();
    let mut page = Page::new("Flags", "broker/program/cli/src");
    page.paragraph("`levada COMMAND --help` prints the same, with examples. All commands have these flags:");
    page.table(["flag, variable", "default", "meaning"], arguments(&cli).map(row));

    let serve = cli.find_subcommand("serve").expect("it exists");
    page.heading("levada serve");
    page.paragraph(
        "You can set each option as a flag, as an environment variable, or as a key in the TOML file of `--config`, \
         in that order of precedence. [levada.toml](../../program/deploy/levada.toml) is such a file, and lists all \
         keys. A duration (`MS`) is a number of milliseconds, or has a unit: `500ms`, `30s`, `10m`, `12h`, `7d`. A \
         size (`BYTES`) is a number of bytes, or has a unit: `10GB`, `64MiB`. In the file, quote a value that has a \
         unit.",
    );
    let own: Vec<_> = arguments(serve).filter(|arg| !arg.is_global_set()).collect();
    for section in own.chunk_by(|one, next| one.get_help_heading() == next.get_help_heading()) {
        if let Some(heading) = section[0].get_help_heading() {
            page.0 += &format!("\n### {heading}\n");
        }
        let rows = section.iter().map(|arg| {
            let [mut names, default, meaning] = row(arg);
            if is_setting(arg) {
                names += &format!("<br>{}", code(key(arg)));
            }
            [names, default, meaning]
        });
        page.table(["flag, variable, key", "default", "meaning"], rows);
    }

    let mut listed = BTreeMap::new();
    for command in cli.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "serve") {
        page.heading(&format!("levada {}", command.get_name()));
        page.paragraph(&about(command));
        page.table(["argument", "default", "meaning"], rows(command, command.get_name(), &mut listed));
    }
    page.assert_committed("flags.md");
}

#[test]
fn the_commented_configuration_is_up_to_date() {
    let default_config = ServeFlags::default().with_defaults(NodeOptions::default());
    let defaults = Table::try_from(&default_config).expect("it is TOML");
    let mut text = wrap(
        "# ",
        "The options of `levada serve`. Flags and environment variables override this file. Restart the broker after \
         a change. A commented-out option shows its default, or a placeholder in capitals. Durations are in \
         milliseconds and sizes in bytes, unless you write a quoted value with a unit, such as \"7d\" or \"64MiB\".",
    );
    let cli = command_line();
    for arg in arguments(cli.find_subcommand("serve").expect("it exists")).filter(|arg| is_setting(arg)) {
        let key = key(arg);
        let (mut meaning, default) = help(arg);
        let line = match (defaults.get(key), default) {
            _ if key == "data-dir" => format!("{key} = {DATA_DIR:?}"),
            // A default in words depends on the machine or on other options.
            (_, Some(words)) if words.contains(' ') => {
                meaning += &format!(" Default: {words}.");
                format!("#{key} = {}", value_name(arg))
            }
            (Some(value), _) => format!("#{key} = {value}"),
            (None, _) if value_name(arg) == "BYTES" => format!("#{key} = BYTES"),
            (None, _) => format!("#{key} = {:?}", value_name(arg)),
        };
        text += &format!("\n{}{line}\n", wrap("# ", &meaning.replace(", separated by commas", ", as a list")));
    }
    let given: ServeFlags = toml::from_str(&text).expect("the broker accepts it");
    assert_eq!(
        given.with_defaults(NodeOptions::default()),
        ServeConfig { data_dir: DATA_DIR.into(), ..default_config }
    );
    assert_committed("broker/program/deploy/levada.toml", &text);
}

fn command_line() -> Command {
    let mut cli = Cli::command().disable_help_subcommand(true);
    cli.build();
    cli
}

/// Returns the visible arguments of a command, except `--help` and `--version`.
fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| {
        !arg.is_hide_set() && !matches!(arg.get_action(), clap::ArgAction::Help | clap::ArgAction::Version)
    })
}

/// Whether the configuration file has it too.
fn is_setting(arg: &Arg) -> bool {
    <ServeFlags as clap::Args>::augment_args(Command::new("")).get_arguments().any(|flag| flag.get_id() == arg.get_id())
}

fn key(arg: &Arg) -> &str {
    arg.get_long().expect("it is a flag")
}

/// The arguments of a command, and its subcommands with theirs. `listed` has the first command of each row so far:
/// three or more flags in a row that an earlier command has too become one row.
fn rows(command: &Command, name: &str, listed: &mut BTreeMap<[String; 3], String>) -> Vec<[String; 3]> {
    let own = arguments(command).filter(|arg| !arg.is_global_set());
    let own: Vec<_> = own.map(|arg| (arg, listed.entry(row(arg)).or_insert_with(|| name.to_owned()).clone())).collect();
    let mut all = Vec::new();
    for run in own.chunk_by(|one, next| one.1 == next.1 && !one.0.is_positional() && !next.0.is_positional()) {
        let first = &run[0].1;
        if first != name && run.len() >= 3 {
            let flags: Vec<_> = run.iter().map(|(arg, _)| code(&format!("--{}", key(arg)))).collect();
            all.push([flags.join(", "), String::new(), format!("As for `{first}`.")]);
        } else {
            all.extend(run.iter().map(|(arg, _)| row(arg)));
        }
    }
    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        let name = format!("{name} {}", inner.get_name());
        all.push([format!("**{name}**"), String::new(), format!("**{}**", about(inner))]);
        all.extend(rows(inner, &name, listed));
    }
    all
}

/// Returns an argument's names, default and description.
fn row(arg: &Arg) -> [String; 3] {
    let mut names = code(&match arg.get_long() {
        None => value_name(arg),
        Some(long) if !arg.get_action().takes_values() => format!("--{long}"),
        Some(long) if arg.is_require_equals_set() => format!("--{long}[={}]", value_name(arg)),
        Some(long) if arg.get_num_args().is_some_and(|count| count.min_values() == 0) => {
            format!("--{long} [{}]", value_name(arg))
        }
        Some(long) => format!("--{long} {}", value_name(arg)),
    });
    if let Some(short) = arg.get_short() {
        names = format!("`-{short}`, {names}");
    }
    if let Some(variable) = arg.get_env() {
        names += &format!("<br>`{}`", variable.display());
    }
    let (meaning, default) = help(arg);
    let default = match default {
        Some(words) if words.contains(' ') => words,
        Some(value) => code(&value.replace(',', "`, `")),
        None if arg.is_required_set() => "required".to_owned(),
        None => String::new(),
    };
    [names, default, escape(&meaning)]
}

/// The help with the possible values, and the default. The help of `serve` ends with the default, which clap must not
/// apply.
fn help(arg: &Arg) -> (String, Option<String>) {
    let text = arg.get_help().unwrap_or_else(|| panic!("{arg} has no help")).to_string();
    let (meaning, default) = match text.strip_suffix(']').and_then(|text| text.rsplit_once(" [default: ")) {
        Some((meaning, default)) => (meaning, Some(default.to_owned())),
        None => {
            let values: Vec<_> = arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
            (text.as_str(), (arg.get_action().takes_values() && !values.is_empty()).then(|| values.join(",")))
        }
    };
    let mut meaning = sentence(meaning);
    let mut values = arg.get_possible_values();
    if values.iter().all(|value| meaning.contains(&code(value.get_name()))) {
        values.clear();
    }
    if values.iter().any(|value| value.get_help().is_some()) {
        for value in values.iter().filter(|value| !value.is_hide_set()) {
            let help = value.get_help().map(ToString::to_string).unwrap_or_default();
            meaning += &format!(" `{}`: {}", value.get_name(), sentence(&help));
        }
    } else if !values.is_empty() && value_name(arg) != "BOOL" {
        let names: Vec<_> = values.iter().map(|value| code(value.get_name())).collect();
        meaning += &format!(" One of {}.", names.join(", "));
    }
    (meaning, default)
}

fn value_name(arg: &Arg) -> String {
    arg.get_value_names().expect("clap's derive names each value").join(" ")
}

fn about(command: &Command) -> String {
    escape(&sentence(&command.get_about().expect("each command has a help").to_string()))
}

/// clap removes the last full stop of a help.
fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}
