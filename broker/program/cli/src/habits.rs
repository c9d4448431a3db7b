//! Tips for the commands and flags that users know from Kafka's scripts, `kcat`, `rpk` and `nats`, and that Levada
//! spells differently. No tip repeats a value of the user, which could be a secret.
//!
//! Not here: the spellings that work (the short flags of each command, and `outline.rs`), and the nearest name for a
//! typo, which clap finds.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};

use crate::outline::command_line;

/// Words for a command, and the commands that can be meant. The first one that exists at that place is suggested.
const COMMANDS: &[(&[&str], &[&str])] = &[
    (&["pub", "publish", "send", "write", "producer"], &["produce"]),
    (&["sub", "subscribe", "read", "tail", "cat", "view"], &["consume", "receive"]),
    (&["stream", "streams"], &["topic"]),
    (&["consumer", "consumers", "consumer-group", "consumer-groups"], &["group"]),
    (&["acl", "acls"], &["grant"]),
    (&["user", "users"], &["principal"]),
    (&["registry", "subject", "subjects"], &["schema"]),
    (&["transform", "wasm", "plugin"], &["module"]),
    (&["query", "ksql", "shell"], &["sql"]),
    (&["start", "run", "server", "broker"], &["serve"]),
    (&["create", "add", "new", "put", "upload", "deploy"], &["create", "push", "put", "set", "register"]),
    (&["edit", "update", "set", "config", "alter", "alter-config", "add-partitions"], &["alter", "set", "put"]),
    (&["purge", "trim", "trim-prefix", "delete-records"], &["truncate"]),
    (&["seek", "reset-offsets", "rewind"], &["reset"]),
    (&["get", "status", "health", "state", "report", "lag", "offsets", "metadata", "nodes"], &["describe", "show"]),
    (&["ack"], &["accept"]),
    (&["nack", "nak"], &["release"]),
];

/// Other tools' flags, and the flag with the same meaning. A row applies to each command that has this flag.
const FLAGS: &[(&[&str], &str)] = &[
    (&["--json", "--format", "-j", "-J", "-o"], "output"),
    (&["--force", "--no-confirm", "-f"], "yes"),
    (&["--add-config", "--set"], "config"),
    (&["--delete-config", "--delete"], "reset"),
    (&["--to-earliest", "--to-latest", "--to-offset", "--to-datetime", "--shift-by", "--by-duration"], "to"),
    (&["--since", "--start", "--last", "--all", "--new", "--tail", "--offset", "--from-beginning", "-o"], "from"),
    (&["--limit", "--count", "--num", "--max-messages"], "max"),
    (&["--request-required-acks"], "acks"),
    (&["-l"], "file"),
    (&["--num-records", "--msgs"], "records"),
];

const URL_TIP: &str =
    "give the broker's HTTP address with --url or LEVADA_URL, such as --url http://127.0.0.1:8080, not its Kafka port";
const TEMPLATE_TIP: &str = "use --output json for JSON, or choose what is printed with --template '%p:%o %k %v'";
const RETENTION_TIP: &str = "use the setting retention.ms with a unit, as in -c retention.ms=24h or -c retention.ms=7d";
const PARTITIONER_TIP: &str = "a partitioner is a module: use -c partitioner=module:NAME";

/// Names that users try as settings of a topic, and the tip.
const SETTINGS: &[(&[&str], &str)] = &[
    (&["retention.hours", "retention.minutes", "retention.days"], RETENTION_TIP),
    (&["log.retention.hours", "log.retention.minutes", "log.retention.ms"], RETENTION_TIP),
    (&["partitioner.class"], PARTITIONER_TIP),
    (&["partitions", "num.partitions"], "use --partitions"),
];

/// A top-level command (empty for all commands), other tools' flags, and the tip. These rows take precedence.
const TIPS: &[(&str, &[&str], &str)] = &[
    ("serve", &["--port", "--host", "-p"], "use --listen, as in --listen 127.0.0.1:8080"),
    ("", &["--bootstrap-server", "--bootstrap-servers", "--broker-list", "--brokers", "--broker", "-b"], URL_TIP),
    ("", &["--zookeeper", "--server", "--host", "-s"], URL_TIP),
    (
        "",
        &["--command-config", "--consumer.config", "--producer.config", "--user", "--password", "--token", "-X"],
        "connect with --url, and authenticate with --token-file or LEVADA_TOKEN",
    ),
    ("", &["-L"], "`levada topic list` lists the topics, and `levada cluster describe` the nodes"),
    ("", &["-C"], "`levada consume TOPIC` reads records"),
    ("", &["-P"], "`levada produce TOPIC` writes records"),
    ("consume", &["--format", "--formatter", "--property", "--formatter-property", "--print-key"], TEMPLATE_TIP),
    ("consume", &["-e", "--exit", "--timeout-ms"], "without --follow, the command stops at the end of the topic"),
    ("consume", &["-q", "-u", "--raw"], "by default, the command prints only the values, without buffering"),
    (
        "produce",
        &["--property", "--reader-property"],
        "--key-separator splits each line into a key and a value, and --header adds a header",
    ),
    ("consume", &["--last", "--tail"], "--from tail:N reads the last N records of each partition"),
    ("consume", &["--since"], "use --from with a date, or --from time:-1h to start one hour ago"),
    ("produce", &["--key-field", "--key-column"], "use a JSON pointer, as in --key-pointer /user"),
    ("produce", &["--timestamp", "--time-field"], "take the timestamp from a field, as in --time-pointer /date"),
    ("produce", &["-Z"], "--tombstones stores an empty value as a tombstone"),
    ("produce", &["-f"], "--file names the input, and --format says what it contains"),
    (
        "produce",
        &["-z", "--compression", "--compression-codec"],
        "the broker compresses records: `levada topic alter TOPIC --config compression.type=zstd`",
    ),
    ("topic", &["--if-exists"], "there is no --if-exists; a missing topic gives exit code 1 and topic-not-found"),
    ("topic", &["--offset"], "`levada topic truncate TOPIC --before PARTITION:OFFSET` deletes old records"),
    ("topic", &["--partitioner"], PARTITIONER_TIP),
    ("topic", &["--retention", "--retention-ms", "--max-age"], RETENTION_TIP),
    ("topic", &["--compact"], "use -c cleanup.policy=compact"),
    ("group", &["--to-earliest", "--to-latest"], "use --to earliest or --to latest"),
    ("group", &["--to-offset", "--to-datetime"], "give the value to --to, as in --to 100 or --to 2026-01-31T12:00:00Z"),
    ("group", &["--shift-by"], "give --to a number with a sign, as in --to -10 or --to +10"),
    ("group", &["--by-duration"], "use --to time:-1h to go back to one hour ago"),
    ("group", &["--execute"], "`levada group reset` changes the offsets unless you add --dry-run"),
    ("group", &["--all-topics"], "repeat --topic for each topic; `levada group describe GROUP` lists them"),
    ("group", &["--all-groups"], "`levada group list` lists all groups"),
    ("group", &["--members", "--offsets", "--state", "--verbose"], "`levada group describe GROUP` shows all of that"),
];

/// Replaces clap's tips with a better one, if there is any. `arguments` begins with the name of the binary.
pub(crate) fn add_tip(error: &mut clap::Error, arguments: &[String]) {
    // clap's own tip explains how to pass an unknown flag as a value, which hardly anyone wants.
    error.remove(ContextKind::Suggested);
    let context = match error.kind() {
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        _ => return,
    };
    let Some(ContextValue::String(typed)) = error.get(context) else { return };
    let mut root = command_line();
    // This gives each command the global flags.
    root.build();
    let reached = ReachedCommand::find(&root, arguments.iter().skip(1).take_while(|argument| *argument != typed));
    let tip = if typed.starts_with('-') { reached.flag_tip(typed) } else { reached.word_tip(typed) };
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
    }
}

/// The tip for a name that is not a setting of topics.
pub(crate) fn setting_tip(name: &str) -> Option<&'static str> {
    SETTINGS.iter().find(|(names, _)| names.contains(&name)).map(|(_, tip)| *tip)
}

/// The innermost command before the mistake.
struct ReachedCommand<'a> {
    command: &'a Command,
    /// The words that lead to the command, such as `levada`, `topic` and `create`.
    path: Vec<&'a str>,
}

impl<'a> ReachedCommand<'a> {
    fn find<'b>(root: &'a Command, arguments: impl Iterator<Item = &'b String>) -> Self {
        let mut reached = Self { command: root, path: vec![root.get_name()] };
        for argument in arguments {
            if let Some(inner) = reached.command.find_subcommand(argument) {
                reached.command = inner;
                reached.path.push(inner.get_name());
            }
        }
        reached
    }

    /// The tip for an unknown command, or for one argument too many.
    fn word_tip(&self, typed: &str) -> Option<String> {
        match self.command.get_name() {
            "produce" => Some("records come from standard input or --file: `echo 1 | levada produce TOPIC`".to_owned()),
            "sql" => Some("give the statements as one argument in quotes, or with --file".to_owned()),
            "levada" if typed == "version" => Some("use `levada --version`".to_owned()),
            "levada" if typed == "configs" => Some(
                "`levada topic describe` shows a topic's settings, and `levada topic alter` changes them".to_owned(),
            ),
            "create" | "alter" if typed.contains('=') && self.flags().any(|flag| flag.get_long() == Some("config")) => {
                Some("put --config before each NAME=VALUE".to_owned())
            }
            "create" | "delete" => Some("this command takes one name; run it once for each name".to_owned()),
            _ => self.subcommand_tip(typed),
        }
    }

    fn subcommand_tip(&self, word: &str) -> Option<String> {
        let synonyms = COMMANDS.iter().filter(|(words, _)| words.contains(&word));
        let mut candidates = vec![word];
        for (_, meant) in synonyms {
            candidates.extend_from_slice(meant);
        }
        let path = self.path.join(" ");
        if let Some(meant) = candidates.iter().find_map(|name| self.command.find_subcommand(name)) {
            return Some(format!("use `{path} {}`", meant.get_name()));
        }
        // The verb has come before its noun, as in `levada create topic`.
        let topic = self.command.find_subcommand("topic")?;
        let verb = candidates.iter().find_map(|name| topic.find_subcommand(name))?;
        Some(format!("the kind of object comes first, as in `{path} topic {}`", verb.get_name()))
    }

    fn flag_tip(&self, typed: &str) -> Option<String> {
        let fixed = TIPS.iter().find(|(name, flags, _)| self.is_within(name) && flags.contains(&typed));
        if let Some((_, _, tip)) = fixed {
            return Some((*tip).to_owned());
        }
        // Kafka's scripts take the action as a flag, as in `kafka-topics --list`.
        if let Some(tip) = typed.strip_prefix("--").and_then(|word| self.subcommand_tip(word)) {
            return Some(tip);
        }
        if let Some(tip) = self.positional_tip(typed) {
            return Some(tip);
        }
        let mut synonyms = FLAGS.iter().filter(|(flags, _)| flags.contains(&typed));
        let meant = synonyms.find_map(|(_, long)| self.flags().find(|flag| flag.get_long() == Some(*long)));
        meant.or_else(|| self.flag_with_initial(typed)).map(|flag| format!("use '{flag}'"))
    }

    /// The tip for a flag such as `--topic`, where the command takes that name as an argument.
    fn positional_tip(&self, typed: &str) -> Option<String> {
        let noun = match typed {
            "-t" => "topic",
            "-g" => "group",
            flag => flag.strip_prefix("--")?,
        };
        let path = self.path.join(" ");
        if self.command.has_subcommands() {
            let is_own = self.command.get_name() == noun;
            return is_own.then(|| format!("name the action first, as in `{path} describe NAME`, without {typed}"));
        }
        let first = self.command.get_positionals().next()?;
        let is_named = self.path.contains(&noun) || first.get_id().as_str().trim_end_matches('s') == noun;
        is_named.then(|| format!("give the {noun} as an argument, without {typed}: `{path} {}`", noun.to_uppercase()))
    }

    /// The first flag that a short flag such as `-p` could abbreviate.
    fn flag_with_initial(&self, typed: &str) -> Option<&'a Arg> {
        let initial = typed.strip_prefix('-').filter(|rest| rest.len() == 1)?;
        let mut own = self.flags().filter(|flag| !flag.is_global_set());
        own.find(|flag| flag.get_long().is_some_and(|long| long.starts_with(initial)))
    }

    /// Whether the command is this top-level command, or lies below it. `levada topic consume` counts as `consume` too.
    fn is_within(&self, name: &str) -> bool {
        match self.path[..] {
            _ if name.is_empty() => true,
            [_, "topic", inner] => name == "topic" || name == inner,
            [_, first, ..] => name == first,
            _ => false,
        }
    }

    fn flags(&self) -> impl Iterator<Item = &'a Arg> + use<'a> {
        self.command.get_arguments().filter(|flag| !flag.is_hide_set())
    }
}
