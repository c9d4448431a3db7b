//! Changes of `project.toml`.

use tempfile::TempDir;

use super::{PIPELINE, Project, SALES, SECRET, assert_has};
use crate::program::{Server, levada, slowly};
use crate::tables::table_rows;

/// The queue's topic stays empty, so its webhook sends nothing.
pub(super) const MANIFEST: &str = r#"
[topics.sums]
config = { max.message.bytes = 500_000 }
[topics.t_jobs]
partitions = 2
config = { "retention.ms" = -1 }
[topics.t_counts]

[processors.t_count]
sources = [{ topic = "paid" }]
group_by = { json = "/shop" }
aggregate = { count = {} }
sink = { topic = "t_counts" }

[queues.t_mail]
topic = "t_jobs"
config = { retry.backoff.ms = 5 }
[webhooks.t_mail]
url = "http://127.0.0.1:1/mail"
steps = '[{"filter": {"json": "/to", "not_equals": null}}]'
secret = { env = "INLET_DOOR_SECRET" }
headers = { Authorization = { env = "INLET_DOOR_SECRET" } }
[inlets.door]
topic = "sales"
preset = "github"
secret = { env = "INLET_DOOR_SECRET" }

[[grants]]
to = "everyone"
resource = "topic"
pattern = "prefix"
name = "t_"
operations = ["read", "write"]
"#;
pub(super) const ALLOW: &str = "--webhook-allow=127.0.0.1:1";

#[test]
fn entries_are_created_changed_and_pruned_and_losses_need_a_confirmation() {
    let project = Project::new(&[ALLOW]);
    project.write("a.sql", PIPELINE);
    project.write("project.toml", MANIFEST);
    assert!(!project.apply("").contains(SECRET));
    assert_eq!(project.levada("topic describe sums --output json").json()["config"]["cleanup.policy"], "compact");
    project.write("secret", "another\r\n");
    for (old, new, flags, line) in [
        ("partitions = 2", "partitions = 1", "--accept-loss t_jobs", "partitions change from 2 to 1"),
        (r#""retention.ms" = -1"#, "", "--accept-loss t_jobs", "retention.ms changes from -1 to"),
        ("/shop", "/total", "--yes --accept-loss t_count", "its state is reset"),
        ("backoff.ms = 5", "backoff.ms = 6", "", "replace queue t_mail\n  changes retry.backoff.ms"),
        ("/mail", "", "", "replace webhook t_mail\n  changes url"),
        ("headers = {", "# headers = {", "", "replace webhook t_mail\n  changes headers"),
        (
            "{ env = \"INLET_DOOR_SECRET\" }\n\n[[",
            "{ file = 'secret' }\n[[",
            "",
            "replace inlet door\n  changes secret",
        ),
    ] {
        project.edit("project.toml", old, new);
        if !flags.is_empty() {
            project.assert_fails("", &format!("add {flags}"));
        }
        assert_has(&project.apply(flags), line);
    }
    let grant = &MANIFEST[MANIFEST.find("[[grants]]").expect("a grant")..];
    project.write("project.toml", grant.replace(", \"write\"", ""));
    assert_eq!(project.apply(""), "0 changes, 4 unchanged\n");
    let plan = project.apply("--prune t_ --prune door");
    for deleted in ["topic t_jobs", "processor t_count", "queue t_mail", "inlet door", "grant write on topic t_*"] {
        assert_has(&plan, &format!("delete {deleted}"));
    }
}

#[test]
fn a_project_with_a_name_reports_and_prunes_each_kind_that_has_left_its_files() {
    let project = Project::new(&[ALLOW]);
    project.write("a.sql", PIPELINE);
    project.write("s.avsc", r#""string""#);
    project.write(
        "project.toml",
        format!("name = 'shop'\n[schemas.word]\nfile = 's.avsc'\n[queues.again]\ntopic = 'sales'\n{MANIFEST}"),
    );
    project.apply("");
    project.levada("export .out --project shop").ok();
    project.edit(".out/project.toml", "WEBHOOK_T_MAIL_URL", "UNSET");
    project.levada("apply .out --check").ok();
    std::fs::create_dir(project.folder.path().join(".other")).expect("a folder");
    project.write(".other/project.toml", "name = 'other'\n[topics.t_jobs]");
    assert_has(
        &project.levada("apply .other").failed(1),
        "2:9: topics.t_jobs: the topic t_jobs belongs to the project shop",
    );
    project.levada("queue delete again --yes").ok();
    project.levada("queue create again --topic sales").ok();
    project.sql(SALES);

    project.write("project.toml", "name = 'shop'");
    assert_has(&project.levada("apply .").ok(), "replace topic sums\n  max.message.bytes changes from 500000");
    project.edit("a.sql", "CREATE TABLE sums", "-- CREATE TABLE sums");
    let checked = project.levada("apply . --check");
    assert_eq!(checked.code, Some(1));
    let plan = project.levada("apply .").ok();
    let left = [
        "table sums",
        "schema word",
        "topic t_jobs",
        "processor t_count",
        "queue t_mail",
        "webhook t_mail",
        "inlet door",
    ];
    for definition in left.into_iter().chain(["grant read on topic t_* to everyone"]) {
        assert_has(&plan, &format!("keep {definition}\n  unresolved: it has left the files"));
    }
    assert!(!plan.contains("again"), "{plan}");
    project.assert_fails("--prune-removed", "--accept-loss sums");
    let plan = project.apply("--prune-removed --accept-loss sums --forget t_counts");
    for definition in left.into_iter().chain(["topic sums", "grant read,write on topic t_*"]) {
        assert_has(&plan, &format!("delete {definition}"));
    }
    assert_eq!(project.apply(""), "0 changes, 2 unchanged\n");
    project.levada("topic describe t_counts").ok();
}

#[test]
fn what_a_file_no_longer_has_gets_its_default_and_an_inherited_retention_stays() {
    let project = Project::new(&[]);
    let hourly = "CREATE TABLE hourly AS SELECT shop, COUNT(*) AS n FROM paid WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 2 HOURS) GROUP BY shop;
        CREATE STREAM own AS SELECT * FROM paid; CREATE STREAM last AS SELECT * FROM own";
    project.write("a.sql", format!("{PIPELINE}{hourly}"));
    project.write("s.avsc", r#""string""#);
    let manifest = "[topics.sales]\nconfig.retention.ms = -1\n[topics.paid]\npartitions = 2\n[topics.own]\nconfig.retention.ms = 9_000_000_000
        [schemas.word]\nfile = 's.avsc'\ncompatibility = 'NONE'";
    project.write("project.toml", manifest);
    project.apply("");
    project.edit("a.sql", ", RETENTION 2 HOURS", "");
    project.edit("project.toml", "compatibility = 'NONE'", "");
    project.edit("project.toml", "-1", "8_000_000_000");
    let plan = project.apply("--accept-loss sales");
    assert_has(&plan, "replace schema word\n  changes compatibility");
    assert_has(&plan, "replace topic hourly\n  cleanup.policy changes from compact,delete to compact");
    assert!(!project.sql("SHOW CREATE TABLE hourly").contains("RETENTION"));
    for (topic, expected) in [("paid", -1_i64), ("own", 9_000_000_000), ("last", 9_000_000_000)] {
        let described = project.levada(&format!("topic describe {topic} --output json")).json();
        assert_eq!(described["effective_config"]["retention.ms"], expected, "{topic}");
    }
}

#[test]
fn a_topic_without_a_retention_in_the_file_has_that_of_the_broker() {
    let project = Project::new(&["--retention-ms", "-1"]);
    project.write("a.sql", PIPELINE);
    project.write("project.toml", "[topics.plain]\n[topics.brief]\nconfig = { retention.ms = 5 }");
    project.apply("");
    project.edit("project.toml", "retention.ms = 5", "");
    assert_has(&project.apply(""), "retention.ms changes from 5 to -1");
    assert_has(&project.apply(""), "0 changes");
    for topic in ["plain", "brief", "paid"] {
        let described = project.levada(&format!("topic describe {topic} --output json")).json();
        assert_eq!(described["effective_config"]["retention.ms"], -1, "{topic}");
    }
}

#[test]
fn the_loss_of_an_iceberg_table_or_of_a_column_needs_a_confirmation_although_the_topic_is_empty() {
    let project = Project::new(&[]);
    let table = r#"[topics.trips.config]
        iceberg.enable = true
        iceberg.commit.ms = 1
        "iceberg.schema" = { properties = { km = { type = "integer" }, to = { type = "string" } } }
    "#;
    project.write("project.toml", table);
    project.apply("");
    project.server.pipe(&["produce", "trips"], "{\"km\":1}\n{\"km\":2}\n{\"km\":3}\n").ok();
    table_rows(|| project.levada("topic describe trips --output json").json(), 3, &[]);
    project.edit("project.toml", "iceberg.enable", "retention.ms = 86_400_000\niceberg.enable");
    assert_has(&project.apply("--accept-loss trips"), "retention deletes nothing yet");
    project.levada("topic truncate trips --before 0:3").ok();
    for (manifest, flags, loss) in [
        (table.replace("iceberg.enable = true", ""), "", "its Iceberg table with 3 rows is dropped"),
        (
            table.replace(r#"km = { type = "integer" }, "#, ""),
            "",
            "the 3 rows of its Iceberg table lose their values of km",
        ),
        (format!("{table}iceberg.retention.ms = 1_000"), "", "its Iceberg table has 3 rows, and loses the older ones"),
        (String::new(), "--prune trips", "its Iceberg table with 3 rows is dropped"),
    ] {
        project.write("project.toml", manifest);
        let printed = project.levada(&format!("apply . {flags}"));
        assert_has(&format!("{}{}", printed.out, printed.err), loss);
        assert_has(&printed.failed(1), "add --accept-loss trips");
    }
    project.write("project.toml", table.replace("to =", r#"from = { type = "string" }, to ="#));
    assert_has(&project.apply(""), "iceberg.schema changes");
}

#[test]
fn the_first_plan_warns_of_the_retention_that_the_source_of_a_view_will_have() {
    let view = "CREATE MATERIALIZED VIEW counts AS SELECT shop, COUNT(*) AS n FROM paid GROUP BY shop";
    for (retention, warns) in [("-1", false), ("9_000_000_000", true)] {
        let project = Project::new(&[]);
        project.write("a.sql", format!("{PIPELINE}{view}"));
        project.write("project.toml", format!("[topics.sales]\nconfig.retention.ms = {retention}"));
        let printed = project.levada("apply .");
        assert_eq!(format!("{}{}", printed.out, printed.err).contains("when retention removes"), warns, "{printed:?}");
        printed.ok();
    }
}

#[test]
fn a_schema_file_that_is_an_earlier_version_is_unresolved() {
    let project = Project::new(&[]);
    project.write("project.toml", "[schemas.number]\nfile = 'n.avsc'");
    for schema in [r#""int""#, r#""long""#] {
        project.write("n.avsc", schema);
        project.apply("");
    }
    project.write("n.avsc", r#""int""#);
    let plan = project.levada("apply .").ok();
    assert_has(&plan, "unresolved: its file is version 1, but version 2 stays the latest");
    assert_has(&plan, "`levada schema delete number --version 2`");
    assert_eq!(project.levada("apply . --check").code, Some(1));
    project.levada("schema delete number --version 2").ok();
    assert_has(&project.apply(""), "0 changes");
}

#[test]
fn the_queries_that_a_restore_has_paused_are_resumed_but_not_those_that_a_user_has_paused() {
    let dir = TempDir::new().expect("a temporary directory");
    let url = format!("--store-url=file://{}/bucket", dir.path().display());
    let mut project = Project::at(Server::on(&dir.path().join("old"), &[&url]));
    project.write("a.sql", format!("{PIPELINE}CREATE STREAM idle AS SELECT shop FROM sales"));
    project.apply("");
    project.sql(SALES);
    assert_eq!(project.sums(), ["a,10", "b,30"]);
    project.sql("PAUSE idle");
    // On a busy machine, a task can be too slow for the hold of a backup.
    slowly().block_until("a backup is complete", || {
        let backup = project.levada("store backup --output=json").json();
        ["behind", "behind_processors"].iter().all(|list| backup[list].as_array().is_none_or(Vec::is_empty))
    });
    let restored = dir.path().join("restored");
    levada(&["store", "restore", &url, "--accept-loss", &format!("--data-dir={}", restored.display())]).ok();

    project.server = Server::on(&restored, &[&url]);
    assert_eq!(project.levada("apply . --check").code, Some(1));
    let plan = project.apply("");
    for line in ["resume stream paid", "resume table sums", "keep stream idle\n  it is paused, and stays so"] {
        assert_has(&plan, line);
    }
    project.sql(SALES);
    assert_eq!(project.sums(), ["a,20", "b,60"]);
}

#[test]
fn a_bad_entry_has_its_place_and_changes_nothing() {
    let project = Project::new(&[ALLOW]);
    project.write("a.sql", PIPELINE);
    for (old, new, expected) in [
        ("partitions = 2", "partitions = 2 2", "5:14: "),
        ("partitions = 2", "partitons = 2", "5:1: topics.t_jobs.partitons: unknown"),
        ("500_000", "'many'", "3:24: topics.sums.config.max.message.bytes: invalid"),
        ("[topics.t_counts]", "[topic.t_counts]", "7:2: topic: unknown section"),
        ("[topics.t_counts]", "[topics.t.counts]", "7:11: topics.t.counts: "),
        ("[topics.t_counts]", "[modules.m]\nfile = 'none.js'", "8:1: modules.m.file: cannot read"),
        ("\"paid\"", "\"payd\"", "10:14: processors.t_count.sources.0.topic: there is no topic payd"),
        ("topic = \"t_jobs\"", "topic = “t_jobs”", "16:9: TOML has no curly quotes"),
        ("topic = \"t_jobs\"", "topic = 'jobs'", "16:1: queues.t_mail.topic: there is no topic jobs"),
        ("{ env = \"INLET_DOOR_SECRET\" }", "'hunter2'", "21:1: webhooks.t_mail.secret: a secret does not belong"),
        ("INLET_DOOR_SECRET", "UNSET", "21:1: webhooks.t_mail.secret: the variable UNSET is not set"),
        ("http://", "ftp://", "19:1: webhooks.t_mail.url: "),
        ("github", "gitlub", "25:1: inlets.door.preset: "),
        ("\"write\"", "\"wrote\"", "33:23: grants.0.operations.1: "),
    ] {
        project.write("project.toml", MANIFEST.replace(old, new));
        let error = project.levada("apply .").failed(1);
        assert_has(&error, &format!("./project.toml:{expected}"));
        assert!(!error.contains("hunter2"), "{error}");
    }
    assert_eq!(project.levada("topic list").ok(), "no topics\n");
}

/// The test of scripts runs this, because its broker has compiled the interpreter.
pub(crate) fn new_code_rebuilds_its_queries_and_a_rolled_back_version_stays_inactive(server: Server) {
    let project = Project::at(server);
    let functions = "CREATE FUNCTION more(n INT) RETURNS INT LANGUAGE JAVASCRIPT AS $$ return n + 1 $$;
        CREATE FUNCTION factor(INT) RETURNS INT AS MODULE 'constant';";
    project.write(
        "a.sql",
        PIPELINE.replace("sums", "scaled").replace("SUM(total)", "SUM(more(total) * factor(total))") + functions,
    );
    project.write("project.toml", "[modules.constant]\nfile = 'm.js'\n[modules.check]\nfile = 'check.js'\ntrial_ms = 600_000\n[topics.checked]\nconfig.validator = 'module:check'");
    project.write("m.js", "transform({ transform: () => ({ emit: [{ value: 2 }] }) })");
    project.write("check.js", "\nfilter({ keep: () => ; })");
    project.assert_fails("", "./check.js:2:");
    project.edit("check.js", ";", "true");
    project.apply("");
    project.sql(SALES);
    assert_eq!(project.server.select("* FROM scaled ORDER BY 1"), ["a,22", "b,62"]);
    project.edit("a.sql", "n + 1", "n + 2");
    project.apply("");
    assert_eq!(project.server.select("* FROM scaled ORDER BY 1"), ["a,24", "b,64"]);
    project.edit("m.js", "2", "3");
    // This run stops after the activation, and before the rebuild.
    project.edit("project.toml", "'m.js'", "'m.js'\nrecord_ms = 999_999_999");
    project.assert_fails("", "the plan has stopped");
    project.edit("project.toml", "999_999_999", "500");
    project.apply("");
    project.edit("project.toml", "record_ms = 500", "");
    assert_has(&project.apply(""), "replace module constant\n  changes record_ms");
    assert_eq!(project.server.select("* FROM scaled ORDER BY 1"), ["a,36", "b,96"]);

    project.edit("check.js", "true", "null.x");
    project.apply("");
    project.server.pipe(&["produce", "checked"], "1").ok();
    slowly().block_until("the trial has ended", || project.apply("").contains("its trial has rolled back"));
    assert_eq!(project.levada("module describe check --output json").json()["module"]["active_version"], 1);
    for (prefix, plan) in [("more", "0 changes, 1 unchanged\n"), ("check", "0 changes, 2 unchanged\n")] {
        project.levada(&format!("export .{prefix} --prefix {prefix}")).ok();
        assert_eq!(project.levada(&format!("apply .{prefix} --check")).ok(), plan);
    }
}
