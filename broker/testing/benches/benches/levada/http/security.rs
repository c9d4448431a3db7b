//! What a token and TLS cost: the processor time of the same requests with and without them.

use std::sync::Arc;

use levada_tls::testing::TestAuthority;
use serde_json::{Value, json};

use super::cases::{JSON, Setting, ask, compare, create, records_json};
use crate::measuring::load::{self, Measurement, request};
use crate::measuring::process::{Server, program};
use crate::measuring::table;

const RECORDS: &str = "/v1/topics/t/records";
const CONNECTIONS: usize = 16;
const PRINCIPALS: usize = 100_000;
/// Most grants in one request.
const GRANTS: usize = 1_000;

/// A small produce with a token, at a broker with one principal and then with many, against a broker without a login.
pub(crate) fn token(setting: &Setting<'_>) {
    let dir = setting.fresh("login");
    let secured = Server::levada(&dir);
    let open = Server::levada(&setting.fresh("open"));
    create(&secured, "t", 1, "page-cache");
    create(&open, "t", 1, "page-cache");
    let operator = std::fs::read_to_string(dir.join("operator-token")).expect("the broker has written it");
    let created = post(&secured, &operator, "/v1/tokens", &json!({ "principal": sensor(0) }));
    let created: Value = serde_json::from_slice(&created).expect("a token");
    let bearer = format!("Bearer {}", created["token"].as_str().expect("a token"));
    let with = request("POST", RECORDS, &[JSON, ("Authorization", &bearer)], &records_json(1));
    let without = request("POST", RECORDS, &[JSON], &records_json(1));
    let measure = |secured: &Server, principals: &str| {
        let loads = [(secured, &*with), (&open, &*without)];
        let rounds = (0..setting.rounds).map(|_| load::alternate(loads, CONNECTIONS, setting.duration));
        let what = format!("one JSON record a request with a token, {principals}");
        print_cpu_time(&what, "no login", &rounds.collect::<Vec<_>>());
    };
    post(&secured, &operator, "/v1/grants", &json!({ "grants": [grant(0)] }));
    measure(&secured, "one principal");
    for first in (0..PRINCIPALS).step_by(GRANTS) {
        let grants: Vec<_> = (first..first + GRANTS).map(grant).collect();
        post(&secured, &operator, "/v1/grants", &json!({ "grants": grants }));
    }
    measure(&secured, &format!("{PRINCIPALS} principals that were just created"));
    secured.stop();
    measure(&Server::levada(&dir), &format!("{PRINCIPALS} principals after a restart"));
}

/// Writes and reads with TLS and without, at one broker.
pub(crate) fn tls(setting: &Setting<'_>) {
    let dir = setting.fresh("tls");
    let server = Server::serve(program(), &dir, &["--tls=self-signed"]);
    let authority = Arc::new(TestAuthority::open(&dir.join("tls")));
    create(&server, "t", 1, "page-cache");
    let batches = ("Accept", "application/vnd.levada.record-batch");
    for (what, request) in [
        ("one JSON record a request", request("POST", RECORDS, &[JSON], &records_json(1))),
        ("100 JSON records a request", request("POST", RECORDS, &[JSON], &records_json(100))),
        (
            "reads of record batches",
            request("GET", "/v1/topics/t/partitions/0/records?max_bytes=524288", &[batches], b""),
        ),
    ] {
        let rounds = (0..setting.rounds).map(|_| {
            let ours = load::run_over_tls(&server, &authority, &request, CONNECTIONS, setting.duration);
            [ours, load::run(&server, std::slice::from_ref(&request), CONNECTIONS, setting.duration)]
        });
        print_cpu_time(&format!("{what} over TLS"), "plain", &rounds.collect::<Vec<_>>());
    }
}

pub(super) fn print_cpu_time(what: &str, against: &str, rounds: &[[Measurement; 2]]) {
    let (ours, theirs, ratio, _) = compare(rounds, |measured| measured.server_cpu_us);
    table::row(&format!("{what}: CPU time"), &format!("{ours:.1} µs"), &format!("{against} {theirs:.1} µs"), ratio);
}

/// The first one is in the middle of the names, where a search takes its usual time.
fn sensor(number: usize) -> String {
    format!("sensor-{}", (number + PRINCIPALS / 2) % PRINCIPALS)
}

fn grant(number: usize) -> Value {
    json!({ "to": sensor(number), "resource": "topic", "pattern": "prefix", "name": "t", "operations": ["write"] })
}

fn post(server: &Server, token: &str, path: &str, body: &Value) -> Vec<u8> {
    let bearer = format!("Bearer {}", token.trim());
    ask(server, &request("POST", path, &[JSON, ("Authorization", &bearer)], body.to_string().as_bytes()))
}
