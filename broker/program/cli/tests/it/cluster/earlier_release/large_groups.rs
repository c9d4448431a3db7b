//! The queries of release 4c4060a5 continue with accumulators that are almost as large as that release allows, and pass
//! its limit.

use std::fmt::Write as _;
use std::ops::Range;

use serde_json::json;

use super::{accept_early_queries, unpack};
use crate::program::Server;

/// 10:00 on the day of the fixture.
const HOUR: i64 = 1_711_879_200_000;
const MINUTE_MS: i64 = 60_000;
/// Less than the state.
const MEMORY: &str = "--streams-memory-bytes=4194304";

/// Only the state of the queries has the old records: the visitors 0 to 599 at 10:05, and 400 to 999 at 10:35, and the
/// players 0 to 999.
#[test]
fn large_accumulators_become_entries_and_grow_beyond_the_old_limit() {
    let nodes = unpack("node-4c4060a5");
    let mut server = Server::on(&nodes.path(1), &[MEMORY]);
    let project = nodes.path("project").display().to_string();
    server.levada(&["export", &project]).ok();
    let plan = server.levada(&["apply", &project]).ok();
    assert!(plan.contains("REBUILD reach"), "the plan says what a rebuild would correct, and starts none: {plan}");
    accept_early_queries(&server, &["reach", "sessions", "teams", "hours"]);
    visit(&server, 6, 550..650);
    visit(&server, 36, 950..1_020);
    change_players(&server, 1_000..1_100, true);
    assert_eq!(server.select("* FROM reach"), ["home,1370,1020"]);
    assert_eq!(server.select("n, visitors FROM sessions ORDER BY n"), ["670,620", "700,650"]);
    assert_eq!(server.select("* FROM teams"), ["red,1100,1099"]);
    assert!(!nodes.path("1/scratch").exists());

    // The change logs now have old commits, and new ones after them.
    drop(server);
    server = Server::on(&nodes.path(1), &[MEMORY]);
    visit(&server, 20, 1_019..1_021);
    assert_eq!(server.select("n, visitors FROM sessions"), ["1372,1021"]);
    visit(&server, 180, 990..1_100);
    change_players(&server, 990..1_100, false);
    assert_eq!(server.select("* FROM reach"), ["home,1482,1100"]);
    assert_eq!(server.select("n, visitors FROM hours ORDER BY WINDOWSTART"), ["702,652", "1372,1021", "670,620"]);
    assert_eq!(server.select("* FROM teams"), ["red,990,0989"]);
}

fn visit(server: &Server, minute: i64, visitors: Range<u32>) {
    let mut lines = String::new();
    for visitor in visitors {
        let visit = json!({ "page": "home", "visitor": long_name(visitor), "at": HOUR + minute * MINUTE_MS });
        writeln!(lines, "{visit}").expect("it is in memory");
    }
    server.pipe(&["produce", "visits"], lines).ok();
}

/// Adds players, or deletes them.
fn change_players(server: &Server, players: Range<u32>, exist: bool) {
    let mut lines = String::new();
    for id in players {
        let row = if exist { json!({ "team": "red", "name": long_name(id) }).to_string() } else { String::new() };
        writeln!(lines, "{id}|{row}").expect("it is in memory");
    }
    server.pipe(&["produce", "players", "--key-separator=|", "--tombstones"], lines).ok();
}

/// An accumulator of the release had room for 1,044 such names.
fn long_name(number: u32) -> String {
    format!("{number:04}{}", "x".repeat(996))
}
