//! Tests that generate the pages in `broker/docs/reference` and the commented configuration file from the code. Each
//! test fails if its committed file differs, and rewrites it with `LEVADA_BLESS=1`. They are unit tests, because only
//! these see the flags.

mod flags;
mod limits;
mod metrics;

use std::path::Path;
use std::{env, fs};

use levada_api::{Effect, ErrorCode, Problem};
use levada_model::{ConfigKey, Consequence, KafkaSetting, QueueConfig, TopicName, WarningCode, WarningKind};

use crate::output::plain;

/// The command that generates all files.
const GENERATE: &str = ".ci/generate";
/// The longest line of a paragraph.
const WIDTH: usize = 132;

/// A page in Markdown.
struct Page(String);

impl Page {
    /// `source` names the code that the page is generated from.
    fn new(title: &str, source: &str) -> Self {
        Self(format!("<!-- Generated from {source} by: {GENERATE} -->\n\n# {title}\n"))
    }

    fn heading(&mut self, text: &str) {
        self.0 += &format!("\n## {text}\n");
    }

    fn paragraph(&mut self, text: &str) {
        self.0 += &format!("\n{}", wrap("", text));
    }

    fn table<const N: usize>(&mut self, head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) {
        self.0 += &format!("\n| {} |\n|{}\n", head.join(" | "), "---|".repeat(N));
        for row in rows {
            self.0 += &format!("| {} |\n", row.map(|cell| cell.replace('|', "\\|")).join(" | "));
        }
    }

    #[track_caller]
    fn assert_committed(&self, name: &str) {
        assert_committed(&format!("broker/docs/reference/{name}"), &self.0);
    }
}

#[test]
fn the_page_of_topic_settings_is_up_to_date() {
    let mut page = Page::new("Settings of topics and queues", "broker/base/model/src/settings/config.rs");
    page.paragraph(
        "Set these with `--config NAME=VALUE` on `levada topic create` or `levada topic alter`, or in the `config` \
         field over HTTP. On the command line, durations and sizes can have a unit, as in `retention.ms=7d` or \
         `segment.bytes=64MiB`. Settings that also exist in Kafka have the same names. The defaults shown are those \
         of a single node.",
    );
    page.table(["setting", "default", "values", "effect"], ConfigKey::all().iter().map(setting_row));

    page.heading("Changes that lose data");
    page.paragraph(
        "The following changes make the broker delete records, rows or values, so `levada apply` makes them only with \
         `--accept-loss`. In a terminal, `levada topic alter` asks first. No other change to a setting deletes data.",
    );
    page.table(
        ["setting", "data is lost if"],
        ConfigKey::all().iter().filter_map(|key| Some([code(key.name), key.loss?.condition.to_owned()])),
    );

    page.heading("Settings that only Kafka has");
    page.paragraph(
        "Kafka tools copy these settings from topic to topic, so the broker stores them and returns them as strings. \
         They have no effect. The following settings promise a particular behaviour, so each accepts only the value \
         that matches what Levada does:",
    );
    let (promises, others): (Vec<_>, Vec<_>) =
        KafkaSetting::all().iter().partition(|setting| setting.only_value.is_some());
    page.table(
        ["setting", "value"],
        promises.iter().filter_map(|setting| Some([code(setting.name), code(setting.only_value?)])),
    );
    let others: Vec<_> = others.iter().map(|setting| code(setting.name)).collect();
    page.paragraph(&format!("The remaining Kafka settings accept any value: {}.", others.join(", ")));

    page.heading("Queue settings");
    let topic = TopicName::new("TOPIC").expect("a name");
    let own = QueueConfig::for_topic(&topic, Default::default()).expect("the defaults are valid");
    let own: Vec<_> = own.set().iter().map(|(name, value)| code(&format!("{name}={}", plain(value)))).collect();
    page.paragraph(&format!(
        "Each [queue](../use/queues.md) has the following settings. The table shows the defaults for a queue that a \
         Kafka client creates as a share group. A queue that you create with `levada queue create` or over HTTP \
         starts with different values for some settings: {}.",
        own.join(", ")
    ));
    page.table(["setting", "default", "values", "effect"], QueueConfig::keys().iter().map(setting_row));
    page.assert_committed("settings.md");
}

#[test]
fn the_page_of_errors_is_up_to_date() {
    let mut page = Page::new("Errors", "broker/base/api/src/error.rs");
    page.paragraph("Every HTTP response with status 400 or above has a body in the problem details format (RFC 9457):");
    let example =
        Problem::new(ErrorCode::OffsetMismatch, "the next offset is 7").with(|members| members.next_offset = Some(7));
    page.0 += &format!("\n```json\n{}\n```\n", serde_json::to_string_pretty(&example).expect("plain data"));
    page.paragraph(
        "In your code, branch on `code`, because `detail` is meant for people. `retryable` says whether the same \
         request may succeed later. `effect` says whether the failed request changed anything: `none`, `possible` or \
         `partial`. Always read these two fields from the response, because a particular error can differ from the \
         usual values in the tables below. The `Problem` schema in the [OpenAPI document](../../../openapi/v1.json) \
         describes the other fields, such as `next_offset`.",
    );
    for (heading, statuses) in [("Client errors", 400..500), ("Server errors", 500..600)] {
        page.heading(heading);
        let rows = ErrorCode::ALL.iter().filter(|error| statuses.contains(&error.status())).map(|error| {
            let retryable = if error.retryable() { "yes" } else { "no" };
            let effect = match Problem::new(*error, "").effect {
                Effect::None => "",
                Effect::Possible => " The request may have been executed.",
                Effect::Partial => " Part of the request was executed.",
            };
            [error.status().to_string(), code(error.as_str()), retryable.to_owned(), escape(error.title()) + effect]
        });
        page.table(["status", "code", "retryable", "meaning"], rows);
    }
    page.assert_committed("errors.md");
}

#[test]
fn the_page_of_warnings_is_up_to_date() {
    let mut page = Page::new("Warnings", "broker/base/model/src/records/warning/codes.rs");
    page.paragraph(
        "Each warning has a message and a stable `code`. In your code, branch on `code`, because the message can \
         change. The *rows* column says what the warning means for the rows of the result. Any warning that is more \
         than advice makes a CSV response over HTTP fail, and is reported to the bearer of a ticket as `incomplete`. \
         [Incomplete results](sql-warnings.md#incomplete-results) explains where warnings appear.",
    );
    let kinds = [
        (
            WarningKind::RecordError,
            "Errors in records",
            "`ACCEPT WARNINGS` clears these warnings. A rebuild that adds such errors needs `ACCEPT ERRORS`.",
        ),
        (WarningKind::PastEvent, "Other past events", "`ACCEPT WARNINGS` also clears these warnings."),
        (WarningKind::Definition, "Problems in the query", "These warnings remain until you change the query."),
        (WarningKind::Condition, "Ongoing conditions", "These warnings disappear when their cause does."),
    ];
    for (kind, heading, end) in kinds {
        page.heading(heading);
        page.paragraph(end);
        let rows = WarningCode::ALL.iter().filter(|warning| warning.kind() == kind).map(|warning| {
            let rows = match warning.consequence() {
                Consequence::Missing => "may be missing",
                Consequence::Wrong => "may be wrong",
                Consequence::Repeated => "may be repeated",
                Consequence::Advice => "only advice",
            };
            [code(warning.as_str()), rows.to_owned(), escape(warning.meaning())]
        });
        page.table(["code", "rows", "meaning"], rows);
    }
    page.assert_committed("warnings.md");
}

fn setting_row(key: &ConfigKey) -> [String; 4] {
    let value = key.default_value();
    let default = match (value.as_u64(), key.unit()) {
        (Some(levada_model::limits::JSON_INTEGER_MAX), _) => "2^53 - 1".to_owned(),
        (Some(ms @ 1..), Some("ms")) => format!("`{ms}` ({})", limits::duration(ms)),
        (Some(count @ 1..), Some("bytes")) => format!("`{count}` ({})", limits::bytes(count)),
        _ if value == "" => "empty".to_owned(),
        _ => code(&plain(&value)),
    };
    let (first, rest) = key.effect.split_at(1);
    let effect = format!("{}{}.", first.to_uppercase(), rest.replace('"', "`"));
    [code(key.name), default, key.rule.replace("\"\"", "empty").replace('"', "`"), escape(&effect)]
}

/// `path` begins at the root of the repository.
#[track_caller]
fn assert_committed(path: &str, text: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path);
    if env::var_os("LEVADA_BLESS").is_some() {
        #[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
        fs::write(&file, text).expect("it is written");
    }
    let is_current = fs::read_to_string(file).is_ok_and(|committed| committed == text);
    assert!(is_current, "{path} is not up to date; run `{GENERATE}` and commit it");
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

/// Escapes what Markdown would take for markup, except in code spans.
fn escape(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.replace('\\', "\\\\").replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}

/// Lines of at most [`WIDTH`] that begin with `prefix`.
fn wrap(prefix: &str, text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < WIDTH => *line += &format!(" {word}"),
            _ => lines.push(format!("{prefix}{word}")),
        }
    }
    lines.join("\n") + "\n"
}
