//! The command line as users see it: the groups of `levada --help`, and the other names that commands answer to. Not
//! here: the tips for a command line that does not parse (`habits.rs`).

use clap::{Command, CommandFactory as _};

use crate::Cli;

/// The headings of `levada --help`, each with its commands. A command that is missing here is not listed.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Topics and records", &["topic", "produce", "consume", "group", "queue", "dlq", "schema", "transaction"]),
    ("Stream processing", &["sql", "module", "processor"]),
    ("Integrations", &["inlet", "mirror", "table"]),
    ("Projects", &["apply", "export"]),
    ("Operations", &["serve", "cluster", "store", "log", "bench"]),
    ("Security", &["token", "ticket", "principal", "grant", "revoke", "quota", "audit", "whoami", "login-link"]),
    ("Shell and help", &["completions", "man", "help"]),
];

/// The hidden aliases of each command with this name, as `rpk`, `nats` and `kubectl` spell it. No alias replaces a
/// command of the same name.
const ALIASES: [(&str, &[&str]); 16] = [
    ("list", &["ls"]),
    ("create", &["add"]),
    ("delete", &["rm", "del", "remove"]),
    ("describe", &["info", "show"]),
    ("show", &["info", "describe"]),
    ("topic", &["topics"]),
    ("group", &["groups"]),
    ("queue", &["queues"]),
    ("schema", &["schemas"]),
    ("transaction", &["transactions"]),
    ("module", &["modules"]),
    ("processor", &["processors"]),
    ("inlet", &["inlets"]),
    ("mirror", &["mirrors"]),
    ("token", &["tokens"]),
    ("principal", &["principals"]),
];

const EXAMPLES: &str = "Examples:
  levada serve --demo
  levada topic create orders --partitions 3
  echo '{\"id\":1}' | levada produce orders
  levada consume orders";

/// The definition of the whole command line.
pub(crate) fn command_line() -> Command {
    let command = Cli::command();
    let template = help_template(&command);
    with_aliases(command).help_template(template).after_help(EXAMPLES)
}

/// clap can put only one heading above the commands, so the template lists them itself.
fn help_template(root: &Command) -> String {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let width = GROUPS.iter().flat_map(|(_, names)| names.iter()).map(|name| name.len()).max().unwrap_or_default();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for name in names {
            // clap adds the command `help` only when it parses.
            let about = root.find_subcommand(name).and_then(Command::get_about);
            let about = about.map_or_else(|| "Print the help of a command".to_owned(), ToString::to_string);
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    template + &format!("\n{header}Global options:{header:#}\n{{options}}{{after-help}}")
}

fn with_aliases(parent: Command) -> Command {
    // In `levada grant ls produce`, the word `ls` is the name of a principal.
    if parent.get_positionals().next().is_some() {
        return parent;
    }
    let taken: Vec<String> = parent.get_subcommands().map(|command| command.get_name().to_owned()).collect();
    parent.mut_subcommands(|command| {
        let own = ALIASES.iter().find(|(name, _)| *name == command.get_name());
        let mut aliases: Vec<&'static str> = own.map(|(_, aliases)| aliases.to_vec()).unwrap_or_default();
        aliases.retain(|alias| taken.iter().all(|name| name != alias));
        with_aliases(command.aliases(aliases))
    })
}

#[cfg(test)]
mod tests {
    use super::{GROUPS, command_line};

    #[test]
    fn no_two_commands_or_flags_have_the_same_name() {
        command_line().debug_assert();
    }

    #[test]
    fn the_help_lists_each_command_once() {
        let mut root = command_line();
        root.build();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut commands: Vec<&str> = visible.map(clap::Command::get_name).collect();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }
}
