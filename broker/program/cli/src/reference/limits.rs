//! The page of limits. A program cannot list the constants of a module, or read their comments, so this file reads the
//! source.

use levada_model::limits;

use super::{Page, code, escape};

const SOURCE: &str = concat!(
    include_str!("../../../../base/model/src/limits.rs"),
    include_str!("../../../../../runtime/sql/src/limits.rs")
);

/// The sections of the page. Each constant here begins a run of the source that belongs to the section.
const SECTIONS: &[(&str, &[&str])] = &[
    ("Names", &["NAME_BYTES_MAX"]),
    ("Requests and records", &["JSON_INTEGER_MAX"]),
    ("Reads and lists", &["READ_RECORDS_DEFAULT"]),
    ("Idempotent producers", &["PRODUCER_BATCHES_REMEMBERED"]),
    ("Partitions", &["PARTITIONS_MAX", "PARTITION_QUEUE_APPENDS_MAX", "SEGMENT_BYTES_MIN", "SETTING_DEPTH_MAX"]),
    ("Groups", &["CONSUMER_OFFSETS_PARTITIONS", "GROUP_MEMBERS_MAX", "INITIAL_REBALANCE_DELAY_MS"]),
    ("Dead letters", &["REJECT_RECORDS_MAX", "REDRIVE_RESULTS_MAX"]),
    ("Queues and webhooks", &["QUEUES_MAX"]),
    ("Inlets", &["INLETS_MAX"]),
    ("Mirrors", &["MIRRORS_MAX"]),
    ("Transactions", &["TRANSACTION_STATE_PARTITIONS"]),
    ("Schemas", &["SCHEMA_BYTES_MAX"]),
    ("Modules", &["MODULE_BYTES_MAX", "MODULE_QUEUE_JOBS_MAX", "MODULE_LOG_LINES_MAX"]),
    ("Processors", &["PROCESSOR_NAME_CHARS_MAX"]),
    ("SQL", &["SQL_TEXT_BYTES_MAX"]),
    ("Projects", &["PROJECTS_PER_DEFINITION_MAX"]),
    ("Dry runs", &["DRY_RUN_RECORDS_MAX", "MODULE_DRY_RUN_CALL_INSTRUCTIONS"]),
    ("Kafka clients", &["KAFKA_PRODUCE_BYTES_MAX"]),
    ("WebSockets", &["WS_SUBSCRIPTIONS_MAX"]),
    ("Monitoring", &["SAMPLE_INTERVAL_MS"]),
    ("Clusters", &["LEADER_WAIT_MS", "PEER_BODY_BYTES_MAX"]),
    ("Security", &["PRINCIPAL_NAME_CHARS_MAX"]),
    ("Object storage", &["TIER_OBJECT_BYTES_MAX"]),
];

/// The limits that a user is likely to meet. The page lists them first, in this order, and not in their sections.
const COMMON: &[&str] = &[
    "NAME_BYTES_MAX",
    "GROUP_NAME_CHARS_MAX",
    "MESSAGE_BYTES_MAX",
    "MESSAGE_BYTES_CEILING",
    "BODY_BYTES_MAX",
    "REQUEST_RECORDS_MAX",
    "RECORD_HEADERS_MAX",
    "JSON_DEPTH_MAX",
    "READ_RECORDS_MAX",
    "READ_BYTES_MAX",
    "READ_WAIT_MS_MAX",
    "IDEMPOTENCY_KEYS",
    "IDEMPOTENCY_KEY_BYTES_MAX",
    "PARTITIONS_MAX",
    "GROUP_MEMBERS_MAX",
    "OFFSETS_RETENTION_MS",
    "QUEUE_LOCK_MS",
    "QUEUE_DELAY_MS_MAX",
    "WEBHOOK_TIMEOUT_MS_MAX",
    "MIRROR_ROW_BYTES_MAX",
    "TRANSACTION_TIMEOUT_MS",
    "SCHEMA_BYTES_MAX",
    "MODULE_BYTES_MAX",
    "SCRIPT_BYTES_MAX",
    "MODULE_MEMORY_BYTES_MAX",
    "MODULE_RECORD_MS",
    "MODULE_CONFIG_BYTES_MAX",
    "MODULE_EMITTED_RECORDS_MAX",
    "MODULE_ACCUMULATOR_BYTES_MAX",
    "PROCESSORS_MAX",
    "SQL_TEXT_BYTES_MAX",
    "SQL_JOINS_MAX",
    "SQL_TOP_ROWS_MAX",
    "SQL_TOP_VALUES_MAX",
    "SQL_LIST_BYTES_MAX",
    "SQL_LIVE_ROWS_MAX",
    "SQL_LIVE_BYTES_MAX",
    "SQL_VIEWERS_MAX",
    "KAFKA_PRODUCE_BYTES_MAX",
    "WS_SUBSCRIPTIONS_MAX",
    "NODES_MAX",
    "TICKET_LIFETIME_MS_MAX",
    "TICKET_BYTES_MAX",
];

/// A constant of the source.
struct Limit {
    name: &'static str,
    section: &'static str,
    comment: String,
    /// A number, or two around `..=`.
    expression: &'static str,
}

#[test]
fn the_page_of_limits_is_up_to_date() {
    let mut page = Page::new("Limits", "broker/base/model/src/limits.rs and runtime/sql/src/limits.rs");
    page.paragraph(
        "The broker rejects a request that exceeds a limit, unless the limit's description says otherwise. Where a \
         [flag](flags.md) or a [topic setting](settings.md) can change a limit, this page shows the default. Memory \
         budgets are lower on a [small node](../operate/memory.md). The constants are defined in the broker's \
         [limits.rs](../../base/model/src/limits.rs) and in the SQL engine's \
         [limits.rs](../../../runtime/sql/src/limits.rs).",
    );
    let all = read_limits();
    let common = COMMON.iter().map(|name| {
        let limit = all.iter().find(|limit| limit.name == *name).unwrap_or_else(|| panic!("{name} must exist"));
        let [comment, value, constant] = row(limit, &all);
        [limit.section.to_owned(), comment, value, constant]
    });
    page.heading("Common limits");
    page.paragraph("You are most likely to meet these limits. The sections after this one list all the others.");
    page.table(["area", "limit", "value", "constant"], common);

    assert!(!all[0].section.is_empty(), "the first constant of the source must begin a section");
    for (section, firsts) in SECTIONS {
        assert!(firsts.iter().all(|first| all.iter().any(|limit| limit.name == *first)), "{firsts:?} must exist");
        let (common, others): (Vec<&Limit>, Vec<&Limit>) =
            all.iter().filter(|limit| limit.section == *section).partition(|limit| COMMON.contains(&limit.name));
        page.heading(section);
        if !common.is_empty() {
            page.paragraph("See also the rows for this area under [Common limits](#common-limits).");
        }
        page.table(["limit", "value", "constant"], others.into_iter().map(|limit| row(limit, &all)));
    }
    page.assert_committed("limits.md");
}

#[test]
fn each_form_of_expression_has_the_value_that_the_compiler_gives_it() {
    let all = read_limits();
    assert_eq!(all.len(), SOURCE.matches("pub const ").count());
    assert_eq!(evaluate("JSON_INTEGER_MAX", &all), limits::JSON_INTEGER_MAX);
    assert_eq!(evaluate("DRY_RUN_INSTRUCTIONS_MAX", &all), limits::DRY_RUN_INSTRUCTIONS_MAX);
    assert_eq!(evaluate("OFFSETS_RETENTION_MS", &all), limits::OFFSETS_RETENTION_MS);
    assert_eq!(evaluate("3 * 2 << 9 - 2 - 1", &all), 384);
}

/// A size in the largest unit that divides it.
pub(super) fn bytes(count: u64) -> String {
    in_units(
        count,
        &[(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, if count == 1 { "byte" } else { "bytes" })],
    )
}

/// A time in the largest unit that divides it.
pub(super) fn duration(ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    let units = [(DAY_MS, "days"), (3_600_000, "h"), (60_000, "min"), (1_000, "s"), (1, "ms")];
    // Not "1 days".
    in_units(ms, &units[usize::from(ms == DAY_MS)..])
}

/// The description, the value and the name of a limit.
fn row(limit: &Limit, all: &[Limit]) -> [String; 3] {
    let ends: Vec<_> = limit.expression.split("..=").map(|end| with_unit(limit.name, evaluate(end, all))).collect();
    [escape(&limit.comment.replace("[`", "`").replace("`]", "`")), ends.join(" to "), code(limit.name)]
}

fn read_limits() -> Vec<Limit> {
    let mut all = Vec::new();
    let mut section = "";
    let mut comment = Vec::new();
    for line in SOURCE.lines() {
        if let Some(text) = line.strip_prefix("/// ") {
            comment.push(text);
        } else if let Some(constant) = line.strip_prefix("pub const ") {
            let parts = constant
                .strip_suffix(';')
                .and_then(|constant| Some((constant.split_once(':')?.0, constant.split_once(" = ")?.1)));
            let (name, expression) = parts.unwrap_or_else(|| panic!("expected a constant on one line: {line}"));
            if let Some(&(heading, _)) = SECTIONS.iter().find(|(_, firsts)| firsts.contains(&name)) {
                section = heading;
            }
            all.push(Limit { name, section, comment: std::mem::take(&mut comment).join(" "), expression });
        }
    }
    all
}

/// Knows numbers, other limits, parentheses and a few operators. Anything else fails the test.
fn evaluate(expression: &str, all: &[Limit]) -> u64 {
    let expression = expression.trim();
    // The weakest operator first, at its last place outside of parentheses.
    for operator in ["<<", "-", "*"] {
        let mut splits = expression.rmatch_indices(operator).map(|(at, _)| expression.split_at(at));
        if let Some((left, right)) = splits.find(|(left, _)| left.matches('(').count() == left.matches(')').count()) {
            let left = evaluate(left, all);
            let right = evaluate(&right[operator.len()..], all);
            return match operator {
                "<<" => left << right,
                "-" => left - right,
                _ => left * right,
            };
        }
    }
    if let Some(inner) = expression.strip_circumfix('(', ')') {
        return evaluate(inner, all);
    }
    match all.iter().find(|limit| limit.name == expression) {
        Some(limit) => evaluate(limit.expression, all),
        None => expression.replace('_', "").parse().unwrap_or_else(|_| panic!("cannot evaluate {expression}")),
    }
}

/// The name of a limit has its unit.
fn with_unit(name: &str, value: u64) -> String {
    let unit = name.split('_').find(|word| matches!(*word, "BYTES" | "MS" | "S" | "US"));
    match unit {
        _ if name.ends_with("WINDOW_LOG_MAX") => bytes(1 << value),
        Some("BYTES") if name.contains("_A_SECOND") => bytes(value) + "/s",
        Some("BYTES") => bytes(value),
        Some("MS") => duration(value),
        Some("S") => duration(value * 1_000),
        Some("US") => in_units(value, &[(1, "µs")]),
        _ => with_commas(value),
    }
}

/// The space before the unit does not break.
fn in_units(value: u64, units: &[(u64, &str)]) -> String {
    let (size, unit) = units.iter().find(|(size, _)| value.is_multiple_of(*size)).expect("the last unit is 1");
    format!("{}\u{a0}{unit}", with_commas(value / size))
}

fn with_commas(value: u64) -> String {
    if value < 1_000 { value.to_string() } else { format!("{},{:03}", with_commas(value / 1_000), value % 1_000) }
}
