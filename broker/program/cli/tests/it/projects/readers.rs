//! What `levada apply` does to the readers of a stream that are not SQL.

use serde_json::json;

use super::{PIPELINE, Project, SALES, assert_has};
use crate::tables::table_rows;

const MANIFEST: &str = r#"
name = "shop"

[topics.paid.config]
"iceberg.enable" = true
"iceberg.commit.ms" = 1000
"iceberg.schema" = { properties = { total = { type = "integer" } } }

[processors.copy]
sources = [{ topic = "paid" }]
steps = [{ filter = { json = "/total", not_equals = 1 } }]
sink = { topic = "copies" }
"#;

#[test]
fn an_iceberg_table_and_a_processor_begin_again_with_their_stream_and_a_changed_processor_warns() {
    let project = Project::new(&[]);
    project.write(
        "a.sql",
        PIPELINE.replace("FROM paid", "FROM copies") + "CREATE STREAM copies (shop STRING, total INT);",
    );
    project.write("project.toml", MANIFEST);
    project.apply("");
    project.sql(SALES);
    let describe = || project.levada("topic describe paid --output=json").json();
    assert_eq!(table_rows(describe, 2, &["total"]), json!([[10], [30]]));

    project.edit("a.sql", "<> 'declined'", "= 'paid'");
    let plan = project.apply("--yes");
    assert_has(&plan, "the Iceberg table paid begins again");
    assert_has(&plan, "rebuild processor copy\n  its source paid is rebuilt");
    assert_eq!(project.sums(), ["a,10"]);
    assert_eq!(table_rows(describe, 1, &["total"]), json!([[10]]));
    assert_eq!(describe()["table"]["skipped"], 0);
    project.sql("REBUILD paid ACCEPT REPEATS");
    assert_eq!(project.sums(), ["a,10"]);

    project.edit("project.toml", "not_equals = 1", "not_equals = 10");
    assert_has(
        &project.apply(""),
        "the rows of an earlier definition or module stay in copies, so their readers are warned",
    );
    let read = || project.server.levada(&["sql", "SELECT * FROM sums"]).err;
    assert_has(&read(), "sums is made from copies, which has rows of two definitions of its query");
    project.apply("--keep-state");
    assert_eq!(project.sums(), ["a,10"]);
    project.sql("REBUILD copy ACCEPT REPEATS");
    assert_eq!(project.sums(), [""; 0]);
}
