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
        "Each topic has these settings. Give them as `--config NAME=VALUE` to `levada topic create`, or in the field `config` \
         over HTTP. The names are Kafka's where Kafka has the setting. The defaults are those of a single node.",
    );
    page.table(["setting", "default", "values", "effect"], ConfigKey::all().iter().map(setting_row));

    page.heading("Changes that lose data");
    page.paragraph(
        "After these changes, the broker deletes records, rows or values. So `levada apply` makes them only with `--accept-loss`. \
         No other change of a setting deletes any.",
    );
    page.table(
        ["setting", "a change loses data if"],
        ConfigKey::all().iter().filter_map(|key| Some([code(key.name), key.loss?.condition.to_owned()])),
    );

    page.heading("Settings that only Kafka has");
    page.paragraph(
        "Tools copy these from topic to topic, so the broker stores and returns them as texts. They have no effect. A setting \
         that promises a behaviour accepts only the value that describes Levada:",
    );
    let (promises, others): (Vec<_>, Vec<_>) =
        KafkaSetting::all().iter().partition(|setting| setting.only_value.is_some());
    page.table(
        ["setting", "value"],
        promises.iter().filter_map(|setting| Some([code(setting.name), code(setting.only_value?)])),
    );
    let others: Vec<_> = others.iter().map(|setting| code(setting.name)).collect();
    page.paragraph(&format!("These accept any value: {}.", others.join(", ")));

    page.heading("Queue settings");
    let topic = TopicName::new("TOPIC").expect("a name");
    let own = QueueConfig::for_topic(&topic, Default::default()).expect("the defaults are valid");
    let own: Vec<_> = own.set().iter().map(|(name, value)| code(&format!("{name}={}", plain(value)))).collect();
    page.paragraph(&format!(
        "Each [queue](../use/queues.md) has these settings. The table has the defaults of a queue that a Kafka client creates. A queue \
         from `levada queue create` or from HTTP begins with {}.",
        own.join(", ")
    ));
    page.table(["setting", "default", "values", "effect"], QueueConfig::keys().iter().map(setting_row));
    page.assert_committed("settings.md");
}

#[test]
fn the_page_of_errors_is_up_to_date() {
    let mut page = Page::new("Errors", "broker/base/api/src/error.rs");
    page.paragraph("Each HTTP response with status 400 or above is a problem (RFC 9457):");
    let example =
        Problem::new(ErrorCode::OffsetMismatch, "the next offset is 7").with(|members| members.next_offset = Some(7));
    page.0 += &format!("\n```json\n{}\n```\n", serde_json::to_string_pretty(&example).expect("plain data"));
    page.paragraph(
        "Programs decide by `code`; `detail` is for people. `retryable` says whether the same request may succeed later. \
         `effect` says whether the failed request changed anything: `none`, `possible` or `partial`. Read both from the \
         response: one error can differ from what is usual for its code. The schema `Problem` in the \
         [OpenAPI document](../../../openapi/v1.json) has the further members, such as `next_offset`.",
    );
    for (heading, statuses) in [("Errors of the request", 400..500), ("Errors of the broker", 500..600)] {
        page.heading(heading);
        let rows = ErrorCode::ALL.iter().filter(|error| statuses.contains(&error.status())).map(|error| {
            let retryable = if error.retryable() { "yes" } else { "no" };
            let effect = match Problem::new(*error, "").effect {
                Effect::None => "",
                Effect::Possible => " The request may have been executed.",
                Effect::Partial => " A part of the request was executed.",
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
        "Each warning has a stable `code` beside its text. Programs decide by the code, because the text can change. The column \
         *rows* says what the warning means for the result. Each warning that is more than advice makes CSV over HTTP fail, and \
         reaches the bearer of a ticket as `incomplete`. [A result that lacks records](sql-warnings.md#incomplete-results) says where warnings appear.",
    );
    let kinds = [
        (
            WarningKind::RecordError,
            "Errors in records",
            "`ACCEPT WARNINGS` ends these warnings. A rebuild that adds such errors needs `ACCEPT ERRORS`.",
        ),
        (WarningKind::PastEvent, "Other past events", "`ACCEPT WARNINGS` ends these warnings too."),
        (WarningKind::Definition, "The text of a query", "Only a change of the query ends these warnings."),
        (WarningKind::Condition, "Present conditions", "These warnings end with their cause."),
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
    [code(key.name), default, key.rule.replace("\"\"", "empty").replace('"', "`"), escape(key.effect)]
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
