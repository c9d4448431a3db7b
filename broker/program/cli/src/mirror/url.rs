//! Takes the URL of a database from where users keep it, and keeps its password out of messages.
//!
//! Not here: the meaning of the URL, which the broker checks.

use std::collections::BTreeSet;
use std::env;
use std::path::Path;

use levada_api::SecretText;
use levada_model::CollectTree;

use crate::failure::Usage;
use crate::input::{QUOTES, read_text};
use crate::mistakes::may_have_password;

const SCHEMES: [&str; 2] = ["postgres://", "postgresql://"];

/// The URL in the file of `@FILE`, in the variable of `env:VARIABLE`, or in the argument itself.
pub(super) fn from_argument(argument: &str) -> Result<SecretText, Usage> {
    // In `env:$DB` and `@$DB`, the shell has put the URL itself in place of a name.
    let (source, text) = if has_scheme(argument) {
        ("the argument".to_owned(), Ok(argument.to_owned()))
    } else if may_have_password(argument) {
        return Ok(SecretText(argument.to_owned()));
    } else if let Some(path) = argument.strip_prefix('@') {
        (path.to_owned(), read_text(Path::new(path)).map_err(|error| error.root_cause().to_string()))
    } else if let Some(name) = argument.strip_prefix("env:") {
        (format!("the variable {name}"), env::var(name).map_err(|_| "it is not set; export it first".to_owned()))
    } else {
        ("the argument".to_owned(), Err("expected postgres://USER@HOST/DATABASE, env:VARIABLE or @FILE".to_owned()))
    };
    text.and_then(|text| find(&text)).map_err(|cause| Usage(format!("cannot use {source} for the database: {cause}")))
}

/// The only URL in a text, such as a file `.env` or the command `psql 'URL'` that a provider shows.
pub(crate) fn find(text: &str) -> Result<SecretText, String> {
    let lines = text.split(['\n', '\r']).map(str::trim).filter(|line| !line.starts_with('#'));
    let mut urls: BTreeSet<_> = lines.filter_map(in_line).collect_tree();
    match (urls.pop_first(), urls.len()) {
        (Some(url), 0) => Ok(SecretText(url.to_owned())),
        (Some(_), more) => Err(format!("it has {} URLs; expected one", more + 1)),
        (None, _) if text.trim().is_empty() => Err("it is empty".to_owned()),
        (None, _) => Err("it has no URL that begins with postgres:// or postgresql://".to_owned()),
    }
}

/// Parses the value of a flag that is not for the URL. The broker would quote a wrong value.
pub(super) fn other_argument(text: &str) -> Result<String, &'static str> {
    if has_scheme(text) { Err("the URL belongs after the name of the mirror") } else { Ok(text.to_owned()) }
}

/// A message about a command line of `levada mirror`, without the arguments that may have a password or a part of one.
pub(crate) fn without_passwords(message: &str, arguments: &[String]) -> String {
    if !arguments.iter().any(|argument| argument == "mirror") {
        return message.to_owned();
    }
    let values = arguments.iter().map(|argument| match argument.split_once('=') {
        Some((flag, value)) if flag.starts_with("--") => value,
        _ => argument,
    });
    values.filter(|value| may_have_password(value)).fold(message.to_owned(), |text, value| text.replace(value, "…"))
}

fn in_line(line: &str) -> Option<&str> {
    let start = SCHEMES.iter().filter_map(|scheme| line.find(scheme)).min()?;
    let (before, rest) = line.split_at(start);
    let end = match QUOTES.iter().find(|(open, _)| before.ends_with(*open)) {
        Some((_, close)) => rest.find(*close),
        None => rest.find(" #"),
    };
    Some(rest[..end.unwrap_or(rest.len())].trim_end())
}

fn has_scheme(text: &str) -> bool {
    SCHEMES.iter().any(|scheme| text.contains(scheme))
}

#[cfg(test)]
mod tests {
    use super::{find, without_passwords};

    const URL: &str = "postgresql://app:p%40ss@db.example.com/shop?sslmode=require&channel_binding=require";

    #[test]
    fn the_url_is_found_in_texts_as_people_save_them() {
        for text in [
            format!("{URL}\r\n"),
            format!("  \"{URL}\"\n\n"),
            format!("“{URL}”"),
            format!("psql '{URL}'"),
            format!("export DATABASE_URL='{URL}';"),
            format!("# DB=postgres://old\nPORT=80\nDB={URL} # production\nDIRECT_URL=\"{URL}\"\n"),
        ] {
            assert_eq!(find(&text).map(|url| url.0).as_deref(), Ok(URL), "{text}");
        }
        assert_eq!(find(&format!("A={URL}\nB=postgres://pooler")).expect_err("two"), "it has 2 URLs; expected one");
        assert_eq!(find(" \n").expect_err("none"), "it is empty");
    }

    #[test]
    fn only_messages_about_mirrors_lose_their_arguments() {
        let message = "unexpected argument 'ss@db/shop' found";
        let arguments = ["mirror", "set", "shop", "postgres://app:pa", "ss@db/shop"].map(str::to_owned);
        assert_eq!(without_passwords(message, &arguments), "unexpected argument '…' found");
        assert_eq!(without_passwords(message, &arguments[1..]), message);
    }
}
