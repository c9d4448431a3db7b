//! Lists the command line from the program's help: commands, arguments and flags, with their variables and values.

use super::{Listing, REQUIRES};
use crate::program::levada;

/// An entry of the help begins with at most this many spaces. Its further lines have more.
const ENTRY_INDENT_MAX: usize = 6;

/// Adds the command with these words after `levada`, and all commands below it.
pub(super) fn add_command(listing: &mut Listing, words: &[&str]) {
    let item = [&["levada"], words].concat().join(" ");
    let help = levada(&[words, &["--help"]].concat()).ok();
    let (_, help) = help.split_once(&format!("Usage: {item}")).expect("a usage line");
    let (usage, help) = help.split_once("\n\n").expect("a list follows");
    // The usage line has only the required flags, and groups such as `<--a|--b>`.
    let flags = usage.split_whitespace().filter(|word| word.starts_with("--"));
    listing.add(&item, flags.map(|flag| format!("{REQUIRES}{flag}")));
    listing.add(&item, usage.contains("<--").then(|| format!("{REQUIRES}one flag of a group")));

    let mut position = 0;
    for (heading, entry) in entries(help) {
        // Two spaces or a new line end the names.
        let names = entry.lines().next().and_then(|line| line.split("  ").next()).expect("a first line");
        // The help of `levada` itself has a heading for each group of commands.
        let is_command =
            heading == "Commands:" || words.is_empty() && heading != "Examples:" && !names.starts_with('-');
        if is_command && names != "help" {
            add_command(listing, &[words, &[names]].concat());
        } else if heading == "Arguments:" {
            position += 1;
            listing.add(&item, names.starts_with('<').then(|| format!("{REQUIRES}argument {position}")));
            listing.add(&format!("{item} argument {position}"), facts(&entry));
        } else if heading != "Examples:" && names.starts_with('-') {
            let (short, long) = names.split_once(", ").map_or((None, names), |(short, long)| (Some(short), long));
            let flag = format!("{item} {}", long.split([' ', '[', '.']).next().expect("a name"));
            listing.add(&flag, [if long.contains(" <") { "takes a value" } else { "needs no value" }]);
            listing.add(&flag, short);
            listing.add(&flag, facts(&entry));
        }
    }
}

/// The entries of the lists in a help, each with the heading of its list.
fn entries(help: &str) -> Vec<(&str, String)> {
    let mut heading = "";
    let mut entries = Vec::new();
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        match line.len() - text.len() {
            0 => heading = line,
            1..=ENTRY_INDENT_MAX => entries.push((heading, text.to_owned())),
            _ => entries.last_mut().expect("the line continues an entry").1.extend(["\n", text]),
        }
    }
    entries
}

/// The environment variable and the possible values that an entry names.
fn facts(entry: &str) -> Vec<String> {
    let line = entry.replace('\n', " ");
    // The help omits the `=` of a variable whose value it hides.
    let variable = between(&line, "[env: ", ']').map(|name| format!("${}", name.split('=').next().unwrap_or(name)));
    let short_list = between(&line, "[possible values: ", ']').into_iter().flat_map(|values| values.split(", "));
    let long_list = entry.lines().skip_while(|line| *line != "Possible values:");
    let long_list = long_list.filter_map(|line| line.strip_prefix("- ")?.split(':').next());
    short_list.chain(long_list).map(|value| format!("{value:?}")).chain(variable).collect()
}

fn between<'a>(text: &'a str, start: &str, end: char) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}
