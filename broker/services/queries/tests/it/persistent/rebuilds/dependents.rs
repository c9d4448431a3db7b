//! What a changed definition does to the results that are computed from it, above all a materialized view.

use levada_fake_host::module;
use levada_harness::pass;
use levada_model::ModuleName;

use super::*;
use crate::support::Cluster;

const SOURCES: &str = "CREATE STREAM trips (vehicle STRING, day INT, km INT);
    CREATE TABLE cars (id STRING PRIMARY KEY, region STRING, country STRING)";
const ROWS: &str = "INSERT INTO cars VALUES ('a', 'north', 'PT')";
const TRIPS: &str = "INSERT INTO trips VALUES ('a', 1, 5), ('a', 2, 10)";
const FLEET: &str = "CREATE MATERIALIZED VIEW fleet AS SELECT id, region FROM cars";
const LOOK_UP: &str = "CREATE STREAM joined AS SELECT t.km, f.region FROM trips t JOIN fleet f ON t.vehicle = f.id";
const BY_VEHICLE: &str = "CREATE MATERIALIZED VIEW v AS SELECT vehicle, SUM(km) AS km FROM trips GROUP BY vehicle";
const BY_DAY: &str =
    "CREATE MATERIALIZED VIEW v AS SELECT vehicle, day, SUM(km) AS km FROM trips GROUP BY vehicle, day";
const TOTAL: &str = "CREATE TABLE total AS SELECT vehicle, SUM(km) AS km FROM v GROUP BY vehicle";

async fn start_project(node: &Node, definitions: &str, result: &str) {
    apply(node, &format!("{SOURCES}; {definitions}")).await;
    node.sql(ROWS).await;
    results(node, result).await;
    node.sql(TRIPS).await;
    results(node, result).await;
}

async fn change_project(node: &Node, definitions: &str) {
    let files = format!("{SOURCES}; {definitions}");
    apply(node, &files).await;
    until_ended(node).await;
    assert_eq!(changes(node, &files).await, [""; 0], "one request is enough");
}

/// The actions of the plan, such as "rebuild total".
async fn changes(node: &Node, files: &str) -> Vec<String> {
    let plan = node.queries.apply(&me(), ApplySql { dry_run: true, ..apply_request(files) }).await.expect("a plan");
    let changed = plan.changes.iter().filter(|change| change.action != levada_api::ChangeAction::Keep);
    changed.map(|change| format!("{} {}", json!(change.action).as_str().expect("a word"), change.name)).collect()
}

/// The values of one column, and the warnings.
async fn column(node: &Node, name: &str, result: &str) -> (Value, String) {
    let lines = node.sql(&format!("SELECT {name} FROM {result}")).await;
    (rows_of(&lines).iter().map(|row| row[name].clone()).collect(), warnings_of(&lines).concat())
}

#[test]
fn a_corrected_view_reaches_the_stream_that_has_looked_up_its_rows() {
    on_one_node(async |node| {
        start_project(&node, &format!("{FLEET}; {LOOK_UP}"), "joined").await;
        assert_eq!(column(&node, "region", "joined").await, (json!(["north", "north"]), String::new()));
        change_project(&node, &format!("{}; {LOOK_UP}", FLEET.replace("region", "country AS region"))).await;
        assert_eq!(column(&node, "region", "joined").await, (json!(["PT", "PT"]), String::new()));
    });
}

#[test]
fn a_new_column_of_a_view_reaches_the_old_rows_of_a_join_also_through_another_view() {
    on_one_node(async |node| {
        let inner = FLEET.replace("fleet", "inner_fleet");
        let outer = FLEET.replace("cars", "inner_fleet");
        let definitions = format!("{inner}; {outer}; {LOOK_UP}");
        start_project(&node, &definitions, "joined").await;
        let with_country = definitions.replace("id, region", "id, region, country").replace("f.region", "f.country");
        change_project(&node, &with_country).await;
        assert_eq!(column(&node, "country", "joined").await, (json!(["PT", "PT"]), String::new()));
        let corrected = with_country.replacen("country FROM cars", "LCASE(country) AS country FROM cars", 1);
        change_project(&node, &corrected).await;
        assert_eq!(column(&node, "country", "joined").await, (json!(["pt", "pt"]), String::new()));
    });
}

#[test]
fn a_new_key_of_a_view_rebuilds_the_table_over_it() {
    on_one_node(async |node| {
        start_project(&node, &format!("{BY_VEHICLE}; {TOTAL}"), "total").await;
        assert_eq!(changes(&node, &format!("{SOURCES}; {BY_DAY}; {TOTAL}")).await, ["replace v", "rebuild total"]);
        change_project(&node, &format!("{BY_DAY}; {TOTAL}")).await;
        assert_eq!(column(&node, "vehicle", "total").await, (json!(["a"]), String::new()));
        assert_eq!(column(&node, "km", "total").await, (json!([15]), String::new()));
    });
}

#[test]
fn a_table_that_keeps_its_columns_and_key_just_gets_the_updates() {
    on_one_node(async |node| {
        start_project(&node, &format!("{BY_VEHICLE}; {TOTAL}"), "total").await;
        let edited =
            BY_VEHICLE.replace("SUM(km) AS km FROM trips", "SUM(km) AS km, COUNT(*) AS n FROM trips WHERE day = 1");
        assert_eq!(changes(&node, &format!("{SOURCES}; {edited}; {TOTAL}")).await, ["replace v"]);
        change_project(&node, &format!("{edited}; {TOTAL}")).await;
        assert_eq!(column(&node, "km", "total").await, (json!([5]), String::new()));
    });
}

#[test]
fn a_plain_replacement_names_and_marks_the_dependent_until_its_rebuild() {
    on_one_node(async |node| {
        start_project(&node, &format!("{BY_VEHICLE}; {TOTAL}"), "total").await;
        let lines = node.sql(&BY_DAY.replace("CREATE", "CREATE OR REPLACE")).await;
        assert_says(warnings_of(&lines).concat(), "REBUILD total");
        assert_says(column(&node, "km", "total").await.1, "total may be wrong: a table or view");
        node.sql("REBUILD total").await;
        until_ended(&node).await;
        assert_eq!(column(&node, "km", "total").await, (json!([15]), String::new()));
    });
}

#[test]
fn a_new_plain_view_below_a_materialized_view_marks_the_stream_that_has_looked_it_up() {
    on_one_node(async |node| {
        let plain = "CREATE VIEW named AS SELECT id, region FROM cars";
        start_project(&node, &format!("{plain}; {}; {LOOK_UP}", FLEET.replace("cars", "named")), "joined").await;
        node.sql("CREATE OR REPLACE VIEW named AS SELECT id, country AS region FROM cars").await;
        assert_says(column(&node, "region", "joined").await.1, "joined may be wrong");
        node.sql("REBUILD joined ACCEPT REPEATS").await;
        until_ended(&node).await;
        assert_eq!(column(&node, "region", "joined").await, (json!(["PT", "PT"]), String::new()));
    });
}

#[test]
fn the_old_sources_count_for_a_loss_and_the_demand_has_numbers() {
    on_one_node(async |node| {
        let total = "CREATE STREAM trips_v2 (vehicle STRING, km INT);
            CREATE TABLE total AS SELECT vehicle, SUM(km) AS km FROM trips GROUP BY vehicle";
        start_project(&node, total, "total").await;
        let moved = format!("{SOURCES}; {}", total.replace("FROM trips", "FROM trips_v2"));
        let preview = || ApplySql { dry_run: true, ..apply_request(&moved) };
        let plan = node.queries.apply(&me(), preview()).await.expect("a plan");
        assert!(plan.changes.iter().all(|change| change.losses.is_empty()), "a revert would bring the rows back");
        node.truncate_topic(&me(), &name("trips"), vec![(p(0), Offset(1))]).await.expect("it is truncated");
        let error = node.queries.apply(&me(), apply_request(&moved)).await.expect_err("it needs consent");
        assert_says(format!("{error:?}"), "it no longer has 1 of the 2");
    });
}

#[test]
fn a_query_that_skips_all_records_does_not_replace_the_rows() {
    on_one_node(async |node| {
        let total = "CREATE TABLE total AS SELECT vehicle, SUM(km) AS km FROM trips GROUP BY vehicle";
        start_project(&node, total, "total").await;
        apply(&node, &format!("{SOURCES}; {total}").replace("km INT)", "km INT, at BIGINT) WITH (TIMESTAMP='at')"))
            .await;
        let engine = node.processors.engine();
        engine.wait_for_image(|image| image.running_rebuilds().next().is_none()).await;
        assert_says(json!(node.rows("SHOW QUERIES").await).to_string(), "--accept-errors total");
        assert_eq!(column(&node, "km", "total").await, (json!([15]), String::new()));
    });
}

#[test]
fn the_schema_of_a_reverted_definition_warns_nobody() {
    on_one_node(async |node| {
        let copy = "CREATE STREAM copied WITH (VALUE_FORMAT='AVRO') AS SELECT km FROM trips";
        start_project(&node, copy, "copied").await;
        change_project(&node, &copy.replace("SELECT km", "SELECT CAST(km AS DOUBLE) AS km")).await;
        change_project(&node, copy).await;
        assert_eq!(column(&node, "km", "copied").await, (json!([5, 10]), String::new()));
    });
}

/// `fleet` is a view over the stored table `named`.
fn behind_rebuilt_table(column: &str) -> String {
    format!("CREATE TABLE named AS SELECT id, {column} FROM cars; {}; {LOOK_UP}", FLEET.replace("cars", "named"))
}

/// Sends the files as often as `levada apply` does, and returns the number of rebuilds.
async fn apply_until_done(node: &Node, files: &str) -> usize {
    let mut rebuilds = 0;
    while !node.queries.apply(&me(), apply_request(files)).await.expect("it is applied").rebuilding.is_empty() {
        until_ended(node).await;
        rebuilds += 1;
        assert!(rebuilds < 5, "the files still differ");
    }
    rebuilds
}

#[test]
fn the_first_plan_names_a_join_that_waits_for_the_rebuild_behind_its_view() {
    on_one_node(async |node| {
        start_project(&node, &behind_rebuilt_table("region"), "joined").await;
        let files = format!("{SOURCES}; {}", behind_rebuilt_table("country AS region"));
        assert_eq!(changes(&node, &files).await, ["rebuild named", "rebuild joined"]);
        apply(&node, &files).await;
        until_ended(&node).await;
        assert_says(column(&node, "region", "joined").await.1, "joined may be wrong");
        assert_eq!(apply_until_done(&node, &files).await, 1);
        assert_eq!(column(&node, "region", "joined").await, (json!(["PT", "PT"]), String::new()));
    });
}

#[test]
fn a_new_column_passes_a_rebuilt_table_and_a_view_to_their_dependents() {
    on_one_node(async |node| {
        start_project(&node, &behind_rebuilt_table("region"), "joined").await;
        let files = format!("{SOURCES}; {}", behind_rebuilt_table("region"))
            .replace("id, region", "id, region, country")
            .replace("f.region", "f.country");
        assert_eq!(changes(&node, &files).await, ["rebuild named", "replace fleet", "rebuild joined"]);
        assert_eq!(apply_until_done(&node, &files).await, 2);
        assert_eq!(column(&node, "country", "joined").await, (json!(["PT", "PT"]), String::new()));
    });
}

#[test]
fn a_rebuild_names_and_marks_the_join_behind_a_view() {
    on_one_node(async |node| {
        start_project(&node, &behind_rebuilt_table("region"), "joined").await;
        assert_eq!(warnings_of(&node.sql("REBUILD named").await), [""; 0], "no row changes");
        assert_eq!(column(&node, "region", "joined").await.1, "");
        node.sql("CREATE OR REPLACE TABLE named AS SELECT id, country AS region FROM cars").await;
        assert_says(warnings_of(&node.sql("REBUILD named").await).concat(), "REBUILD joined");
        until_ended(&node).await;
        assert_says(column(&node, "region", "joined").await.1, "joined may be wrong");
        node.sql("REBUILD joined ACCEPT REPEATS").await;
        until_ended(&node).await;
        assert_eq!(column(&node, "region", "joined").await, (json!(["PT", "PT"]), String::new()));
    });
}

const AS_OF: &str =
    "SELECT t.day, f.region FROM trips t JOIN fleet f FOR SYSTEM_TIME AS OF t.ROWTIME ON t.vehicle = f.id";

#[test]
fn a_view_that_joins_a_replaced_view_as_of_a_time_gets_its_new_rows() {
    on_one_node(async |node| {
        let joined = format!("CREATE MATERIALIZED VIEW joined AS {AS_OF}");
        start_project(&node, &format!("{FLEET}; {joined}"), "joined").await;
        change_project(&node, &format!("{}; {joined}", FLEET.replace("region", "country AS region"))).await;
        node.processors.engine().wait_for_image(|image| !image.awaits_rewrite(&name("fleet"))).await;
        assert_eq!(column(&node, "region", "joined").await, (json!(["PT", "PT"]), String::new()));
    });
}

#[test]
fn a_later_join_warns_of_the_earlier_rows_of_a_replaced_view_until_its_rebuild() {
    on_one_node(async |node| {
        start_project(&node, FLEET, "fleet").await;
        change_project(&node, &FLEET.replace("region", "country AS region")).await;
        assert_eq!(column(&node, "region", "fleet").await, (json!(["PT"]), String::new()));
        assert_says(warnings_of(&node.sql(AS_OF).await).concat(), "a replaced view");
        node.sql("REBUILD fleet").await;
        node.processors.engine().wait_for_image(|image| !image.awaits_rewrite(&name("fleet"))).await;
        assert_eq!(column(&node, "region", &format!("({AS_OF}) j")).await, (json!(["PT", "PT"]), String::new()));
    });
}

#[test]
fn a_view_writes_all_its_new_rows_although_nodes_are_killed_meanwhile() {
    for seed in 1..=3 {
        simulate(seed, async {
            let cluster = Cluster::start(3).await;
            start_project(&cluster.node(1), &format!("{BY_VEHICLE}; {TOTAL}"), "total").await;
            cluster.node(1).sql(&BY_DAY.replace("CREATE", "CREATE OR REPLACE")).await;
            for node in 1..=3 {
                pass(Duration::from_millis(seed * 3)).await;
                cluster.kill(node);
                cluster.restart(node).await;
                cluster.in_sync().await;
            }
            let node = cluster.node(2);
            node.sql("REBUILD total").await;
            until_ended(&node).await;
            assert_eq!(column(&node, "km", "total").await, (json!([15]), String::new()));
        });
    }
}

#[test]
fn a_rebuild_says_how_many_rows_it_has_added_changed_and_removed() {
    on_one_node(async |node| {
        let sums = "CREATE OR REPLACE TABLE sums AS SELECT shop, SUM(total) AS total FROM orders";
        node.sql(&format!("{ORDERS}; INSERT INTO orders VALUES ('d', 7, 'new'), ('e', 8, 'new')")).await;
        node.sql(&format!("{sums} WHERE status <> 'new' GROUP BY shop")).await;
        results(&node, "sums").await;
        node.sql(&format!("{sums} WHERE status <> 'test' GROUP BY shop")).await;
        for [added, changed, removed] in [[2, 1, 1], [0, 0, 0]] {
            let lines = node.sql("REBUILD sums").await;
            let expected = json!([{"name": "sums", "added": added, "changed": changed, "removed": removed}]);
            assert_eq!(lines.last().expect("done")["rebuilt_tables"], expected);
        }
    });
}

#[test]
fn a_filter_needs_no_consent_once_it_has_lost_the_same_records_as_its_source() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.sql("CREATE STREAM s (n INT); CREATE STREAM odd AS SELECT n FROM s WHERE n % 2 = 1").await;
        let records: Vec<_> = (1..=5).map(|n| (format!(r#"{{"n":{n}}}"#), n * 1_000)).collect();
        for (value, time) in &records {
            node.write("s", &[("k", value, *time)]).await;
        }
        results(&node, "odd").await;
        node.truncate_topic(&me(), &name("s"), vec![(p(0), Offset(2))]).await.expect("it is truncated");
        assert_says(node.error("REBUILD odd ACCEPT REPEATS").await, "ACCEPT LOSS OF odd");
        node.truncate_topic(&me(), &name("odd"), vec![(p(0), Offset(1))]).await.expect("it is truncated");
        node.sql("REBUILD odd ACCEPT REPEATS").await;
        assert_eq!(column(&node, "n", "odd").await, (json!([3, 5]), String::new()));
    });
}

#[test]
fn a_plan_can_change_the_format_of_a_view_that_has_dependents() {
    on_one_node(async |node| {
        start_project(&node, &format!("{BY_VEHICLE}; {TOTAL}"), "total").await;
        let avro = BY_VEHICLE.replace("VIEW v", "VIEW v WITH (VALUE_FORMAT='AVRO')");
        assert_says(node.error(&avro.replace("CREATE", "CREATE OR REPLACE")).await, "TERMINATE it first");
        change_project(&node, &format!("{avro}; {TOTAL}")).await;
        assert_eq!(column(&node, "km", "total").await, (json!([15]), String::new()));
    });
}

#[test]
fn records_with_one_timestamp_do_not_hide_the_loss_of_a_filter() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.sql("CREATE STREAM s (n INT); CREATE STREAM copied AS SELECT n FROM s").await;
        node.write("s", &[("k", r#"{"n":1}"#, 1_000); 6]).await;
        results(&node, "copied").await;
        for (topic, start) in [("s", 4), ("copied", 1)] {
            node.truncate_topic(&me(), &name(topic), vec![(p(0), Offset(start))]).await.expect("it is truncated");
            assert_says(node.error("REBUILD copied ACCEPT REPEATS").await, "ACCEPT LOSS OF copied");
        }
    });
}

#[test]
fn a_join_needs_consent_if_its_replaced_view_had_other_rows_earlier() {
    on_one_node(async |node| {
        let definitions = format!("{FLEET}; {LOOK_UP}");
        start_project(&node, &definitions, "joined").await;
        node.sql("INSERT INTO cars VALUES ('a', 'south', 'PT')").await;
        assert_eq!(column(&node, "region", "fleet").await.0, json!(["south"]));
        let files = format!("{SOURCES}; {}", definitions.replace("id, region", "id, UCASE(region) AS region"));
        let error = node.queries.apply(&me(), apply_request(&files)).await.expect_err("it needs consent");
        assert_says(format!("{error:?}"), "fleet will have only its present rows");
        assert_eq!(column(&node, "region", "fleet").await.0, json!(["south"]));
    });
}

#[test]
fn only_the_plan_that_ends_the_history_of_a_view_needs_consent_for_it() {
    on_one_node(async |node| {
        start_project(&node, &behind_rebuilt_table("region"), "joined").await;
        node.sql("INSERT INTO cars VALUES ('a', 'south', 'PT')").await;
        assert_eq!(column(&node, "region", "fleet").await.0, json!(["south"]));
        let files = format!("{SOURCES}; {}", behind_rebuilt_table("country AS region"));
        let error = node.queries.apply(&me(), apply_request(&files)).await.expect_err("it needs consent");
        assert_says(format!("{error:?}"), "fleet will have only its present rows");
        let join_first = format!("{LOOK_UP}; {SOURCES}; CREATE TABLE named AS SELECT id, country AS region FROM cars");
        let error = node.queries.apply(&me(), apply_request(&join_first)).await.expect_err("the order does not matter");
        assert_says(format!("{error:?}"), "fleet will have only its present rows");

        // The pause keeps the view between the two steps of the plan, where it usually spends milliseconds.
        node.sql("PAUSE fleet").await;
        let request = ApplySql { accept_loss: vec!["joined".to_owned()], ..apply_request(&files) };
        node.queries.apply(&me(), request).await.expect("the first step begins");
        until_ended(&node).await;
        assert!(node.processors.engine().image().awaits_rewrite(&name("fleet")));
        let plan =
            node.queries.apply(&me(), ApplySql { dry_run: true, ..apply_request(&files) }).await.expect("a plan");
        let joined = plan.changes.iter().find(|change| change.name == "joined").expect("the second step");
        assert_eq!((joined.action, &joined.losses[..]), (levada_api::ChangeAction::Rebuild, &[][..]));
    });
}

#[test]
fn a_lost_key_cannot_be_accepted() {
    on_one_node(async |node| {
        let join = "CREATE STREAM joined AS SELECT t.day, v.km FROM trips t JOIN v ON t.vehicle = v.vehicle";
        start_project(&node, &format!("{BY_VEHICLE}; {join}"), "joined").await;
        node.sql(&BY_DAY.replace("CREATE", "CREATE OR REPLACE")).await;
        node.sql("ACCEPT WARNINGS OF joined").await;
        assert_says(column(&node, "day", "joined").await.1, "its query reads vehicle of v");
    });
}

#[test]
fn a_view_that_looks_up_rows_in_a_rebuilt_table_warns_after_each_rebuild() {
    on_one_node(async |node| {
        let table = FLEET.replace("MATERIALIZED VIEW", "TABLE");
        let view =
            LOOK_UP.replace("STREAM", "MATERIALIZED VIEW").replace("fleet", "fleet FOR SYSTEM_TIME AS OF t.ROWTIME");
        start_project(&node, &format!("{table}; {view}"), "joined").await;
        for region in ["country", "UCASE(region)"] {
            assert_eq!(column(&node, "region", "joined").await.1, "");
            change_project(&node, &format!("{}; {view}", table.replace("region", &format!("{region} AS region"))))
                .await;
            pass(Duration::from_secs(2)).await;
            assert_says(column(&node, "region", "joined").await.1, "looks up rows in a rebuilt table");
            node.sql("ACCEPT WARNINGS OF joined").await;
        }
    });
}

#[test]
fn a_rebuild_needs_consent_if_the_source_of_a_replaced_text_has_lost_records() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.sql("CREATE STREAM s (n INT); CREATE STREAM t (n INT); CREATE STREAM copied AS SELECT n FROM s").await;
        node.sql("INSERT INTO s VALUES (1), (2); SELECT * FROM copied").await;
        node.truncate_topic(&me(), &name("s"), vec![(p(0), Offset(1))]).await.expect("it is truncated");
        node.sql("CREATE OR REPLACE STREAM copied AS SELECT n FROM t").await;
        assert_says(node.error("REBUILD copied ACCEPT REPEATS").await, "no longer has 1 of the 2 records");
    });
}

#[test]
fn a_plain_view_reaches_a_join_through_a_materialized_view_that_keeps_its_text() {
    for other in ["", "CREATE TABLE regions AS SELECT id, region FROM placed"] {
        on_one_node(async |node| {
            let placed = "CREATE VIEW placed AS SELECT id, region FROM cars";
            let rest = format!("{}; {LOOK_UP}; {other}", FLEET.replace("cars", "placed"));
            start_project(&node, &format!("{placed}; {rest}"), "joined").await;
            change_project(&node, &format!("{}; {rest}", placed.replace("region", "country AS region"))).await;
            assert_eq!(column(&node, "region", "joined").await, (json!(["PT", "PT"]), String::new()));
        });
    }
}

#[test]
fn a_new_function_of_a_materialized_view_reaches_its_join_or_warns() {
    let function =
        |module: &str| format!("CREATE OR REPLACE FUNCTION spelled(STRING) RETURNS STRING AS MODULE '{module}'");
    let rest = format!(
        "CREATE VIEW placed AS SELECT id, spelled(region) AS region FROM cars; {}; {LOOK_UP};
         CREATE TABLE regions AS SELECT id, spelled(region) AS region FROM cars",
        FLEET.replace("cars", "placed")
    );
    on_one_node(async |node| {
        for (name, is_upper) in [("plain", false), ("upper", true)] {
            let wasm = module(&["transform"], json!({"upper": is_upper}));
            node.put_module(&me(), &ModuleName::new(name).expect("a name"), wasm, true).await.expect("it is a module");
        }
        start_project(&node, &format!("{}; {rest}", function("plain")), "joined").await;
        change_project(&node, &format!("{}; {rest}", function("upper"))).await;
        assert_eq!(column(&node, "region", "joined").await, (json!(["NORTH", "NORTH"]), String::new()));
        node.sql(&function("plain")).await;
        assert_says(column(&node, "region", "joined").await.1, "REBUILD joined");
    });
}

#[test]
fn the_numbers_of_a_rebuild_need_the_permission_to_describe_its_table() {
    on_one_node(async |node| {
        let table = FLEET.replace("MATERIALIZED VIEW", "TABLE");
        start_project(&node, &table, "fleet").await;
        change_project(&node, &table.replace("region", "country AS region")).await;
        let own = info(&node, "fleet").await.last_rebuild.expect("it was rebuilt");
        assert_eq!((own.added, own.changed, own.removed), (0, 1, 0));
        let watcher = principal(&node, "watcher", &["describe processor fleet"]).await;
        let shown = node.processors.processor(&watcher, &called("fleet")).await.expect("it may be described");
        assert!(shown.last_rebuild.is_none());
    });
}
