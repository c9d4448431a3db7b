//! The cluster of release b708e28c keeps the defaults on which its state and its grants depend, such as grace periods
//! and prefixes. Its project needs no change. Its single node continues its scripts.

use levada_harness::Wait;
use serde_json::{Value, json};

use super::logins_sql_and_store::User;
use super::{FIXTURES, NO_MAINTENANCE, command, repeat_exchanges, store_flag, unpack};
use crate::program::{PATIENCE, Server, levada, run, slowly};
use crate::tables::table_rows;

const CLUSTER: &str = "cluster-b708e28c";
/// The second ride is 55 minutes out of order. The third one is at the end of an hour.
const RIDES: &str = "INSERT INTO rides VALUES
    (4, 'ana', 'north', 1.10, 4, '2024-03-31T10:25:00Z', '2024-03-31T10:45:00Z'),
    (5, 'ana', 'north', 2.00, 5, '2024-03-31T09:30:00Z', '2024-03-31T09:31:00Z'),
    (6, 'ben', 'south', 3.00, 6, '2024-03-31T11:00:00Z', '2024-03-31T11:01:00Z')";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_opens_with_all_its_data_and_continues() {
    let mut nodes = unpack(CLUSTER);
    nodes.flags = (1..=3).map(|node| (node, format!("{} {NO_MAINTENANCE}", store_flag(&nodes)))).collect();
    nodes.start_together(&[1, 2, 3]);
    let server = &nodes.at(2).server;
    let ada = User { server, token_file: &nodes.path("ada.token") };
    ada.levada(&format!("cluster describe --wait {}", PATIENCE.as_secs())).ok();
    repeat_exchanges(&nodes, "b708e28c").await;

    let changed: Vec<_> = apply_project(&ada).into_iter().filter(|change| change["action"] != "keep").collect();
    assert_eq!(changed, [] as [Value; 0]);
    continue_the_queries(&ada).await;
    continue_the_processors(&ada).await;
    continue_the_queue(&ada);
    continue_the_table(&ada);

    let partner = User { server, token_file: &nodes.path("partner.token") };
    assert!(partner.levada("consume early").failed(1).contains("partner may not read"));
    assert_eq!(ada.levada("consume orders --group=billing --max=1").ok(), "{\"id\":3}\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_restores_with_the_state_of_its_queries() {
    let nodes = unpack(CLUSTER);
    let store = store_flag(&nodes);
    let restored = nodes.path("restored");
    levada(&["store", "restore", &store, "--accept-loss", "--data-dir", restored.to_str().expect("text")]).ok();
    let server = Server::on(&restored, &[&store, NO_MAINTENANCE]);
    let operator = User { server: &server, token_file: &restored.join("operator-token") };
    operator.pipe("sql", &format!("RESUME totals; {RIDES}")).ok();
    wait_for_rows(&operator, "driver, total FROM totals ORDER BY 1", "ana,23.10 ben,3.00").await;
    assert!(operator.levada("grant list").ok().contains("topics that begin with orders"));
}

#[test]
fn a_node_continues_its_scripts() {
    let nodes = unpack("node-b708e28c");
    let server = Server::on(&nodes.path(1), &[]);
    server.pipe(&["produce", "pings", "--key=a"], r#"{"at":20000,"n":9} {"at":80000,"n":3}"#).ok();
    // The node first compiles the interpreter.
    slowly().block_until("the script has added the record", || {
        command(&server, "consume squared").ok().lines().count() > 2
    });
    let rows = command(&server, "consume squared").ok();
    assert_eq!(rows.lines().nth(2), Some(r#"{"key":"a","window_start":60000,"window_end":120000,"value":13}"#));

    server.pipe(&["produce", "events"], r#"{"tenant":"initech"} {"tenant":"hooli"}"#).ok();
    let partitions = command(&server, "consume events --template=%p").ok();
    assert_eq!(partitions.matches('1').count(), 3, "{partitions}");
}

/// Applies the files that the release has applied, and returns the plan.
fn apply_project(user: &User<'_>) -> Vec<Value> {
    let mut apply = user.server.command(&["apply", &format!("{FIXTURES}/project-b708e28c"), "--output=json"]);
    let plan = run(apply.env("LEVADA_TOKEN_FILE", user.token_file), b"").json();
    plan.as_array().filter(|changes| !changes.is_empty()).expect("a list of changes").clone()
}

/// Waits until `SELECT query` has these rows, which spaces separate. Returns its warnings.
async fn wait_for_rows(user: &User<'_>, query: &str, expected: &str) -> String {
    Wait::patient()
        .until_ok(async || {
            let printed = user.pipe("sql --output=csv", &format!("SELECT {query}"));
            let rows = printed.out.lines().skip(1).collect::<Vec<_>>().join(" ");
            if rows == expected { Ok(printed.err) } else { Err(format!("{query}: {printed:?}")) }
        })
        .await
}

/// The first three rides and both payments are truncated, so only the stored state has them.
async fn continue_the_queries(ada: &User<'_>) {
    let others = "INSERT INTO payments VALUES (2, '2024-03-31T11:00:00Z'); INSERT INTO cities VALUES ('porto', 'PRT')";
    ada.pipe("sql", &format!("{RIDES}; {others}")).ok();
    for (query, expected) in [
        // These windows have a grace period of almost a day, so ride 5 counts.
        ("n FROM tumbling ORDER BY WINDOWSTART", "2 3 1"),
        ("n FROM hopping ORDER BY WINDOWSTART", "1 2 4 3 1 1"),
        ("n FROM sliding ORDER BY WINDOWSTART", "1 2 1 1 2 3 2 1 1"),
        ("n FROM sessions ORDER BY WINDOWSTART", "2 3 1"),
        // These results have none, so ride 5 is late, and ride 6 completes them.
        ("n FROM finals ORDER BY WINDOWSTART", "1 3"),
        ("n FROM hours ORDER BY window_start", "1 3"),
        ("total FROM running ORDER BY id", "10.25 14.75 20.00 21.10"),
        ("city FROM located ORDER BY id", "porto porto porto porto porto vigo"),
        ("id, fare FROM paid ORDER BY 1", "1,10.25 2,4.50 4,1.10"),
        ("id, ride FROM audited ORDER BY 1", "1,1 2,2 4,4"),
        ("id, country FROM countries ORDER BY 1", "ana,PRT ben,ES"),
        ("total, mean, driven, longest FROM totals WHERE driver = 'ana'", "23.10,4.62,3060000,1200000"),
        ("km FROM long_rides ORDER BY id", "2 3 4 5 6"),
    ] {
        wait_for_rows(ada, query, expected).await;
    }
    for (query, expected, warning) in [
        ("zone, n FROM zones ORDER BY 1", "north,4 south,1", "a column of GROUP BY is NULL"),
        ("share FROM shares WHERE share > 0", "5", "division by zero"),
    ] {
        let warnings = wait_for_rows(ada, query, expected).await;
        assert!(warnings.contains(warning), "{query}: {warnings}");
    }
}

/// A JSON definition without `grace_ms` has no grace period, so the second ping is late.
async fn continue_the_processors(ada: &User<'_>) {
    ada.pipe("produce pings --key=a", r#"{"at":85000,"n":8} {"at":20000,"n":16} {"at":120000,"n":32}"#).ok();
    for (sink, expected) in [
        ("tumbling", "1 2 6 14 32"),
        ("hopping", "1 2 2 6 6 14 14 32 32"),
        ("sliding", "1 2 6 4 14 12 8 32"),
        ("session", "1 2 6 14 32"),
        ("final", "1 14"),
    ] {
        wait_for_rows(ada, &format!("value FROM \"pings-{sink}\""), expected).await;
    }
}

/// The clock guard keeps the time of the release, at which three jobs still wait.
fn continue_the_queue(ada: &User<'_>) {
    ada.pipe("produce jobs", r#""new""#).ok();
    let jobs = ada.levada("queue receive mailer --max=10 --wait-ms=60000").ok();
    assert!(jobs.lines().count() == 1 && jobs.contains("new"), "{jobs}");
    let queue = ada.levada("queue describe mailer --output=json").json();
    assert_eq!([&queue["delayed"], &queue["dead_letters"]], [3, 1]);
}

/// The release has stored the `DECIMAL` as a double, and a column keeps its type.
fn continue_the_table(ada: &User<'_>) {
    ada.pipe("sql", "INSERT INTO invoices VALUES (3, 7.25)").ok();
    let rows = table_rows(|| ada.levada("topic describe invoices --output=json").json(), 3, &["id", "amount"]);
    assert_eq!(rows, json!([[1, 19.99], [2, 0.1], [3, 7.25]]));
}
