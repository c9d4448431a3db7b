//! What a changed definition does to the results that are computed from it, above all a materialized view.

use super::*;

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
        assert_says(column(&node, "km", "total").await.1, "total may be wrong: a materialized view");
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
        apply(&node, &format!("{SOURCES}; {total}").replace("vehicle", "vehikle")).await;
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
