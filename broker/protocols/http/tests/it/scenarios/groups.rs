//! Consumer groups: their members, and their committed offsets.

use http::Method;
use levada_engine::{ClassicJoin, ClassicProtocol, new_member_id};
use levada_model::{GroupName, Principal};
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};

const PATH: &str = "/v1/groups/billing/offsets";

pub(crate) async fn run(harness: &Harness) {
    let topic = json!({ "name": "invoices", "partitions": 3 });
    harness.json(Method::POST, "/v1/topics", &topic).await.expect(201);
    assert_eq!(harness.get(PATH).await.expect(404).code(), "group-not-found");
    a_dry_run_changes_nothing(harness).await;
    set_offsets_are_returned(harness).await;
    invalid_positions_are_all_named(harness).await;
    members_come_and_go(harness).await;
    an_assignor_is_set_and_reset(harness).await;
    an_assignor_without_effect_warns(harness).await;
    a_name_is_any_text_and_is_escaped_in_addresses(harness).await;
    assert_eq!(harness.get("/v1/groups/a%0Ab/offsets").await.expect(400).code(), "invalid-group-name");
}

async fn set(harness: &Harness, offsets: Value, dry_run: bool) -> Answer {
    harness.json(Method::PUT, PATH, &json!({ "offsets": offsets, "dry_run": dry_run })).await
}

async fn an_assignor_is_set_and_reset(harness: &Harness) {
    let path = "/v1/groups/chosen/assignor";
    harness.json(Method::PUT, path, &json!({ "assignor": "fair" })).await.expect(422);
    harness.json(Method::PUT, path, &json!({ "assignor": "range" })).await.expect(204);
    harness.delete(path).await.expect(204);
}

async fn an_assignor_without_effect_warns(harness: &Harness) {
    let engine = harness.node.engine().expect("it is open");
    let who = Principal::anonymous();
    let group = GroupName::new("streams").expect("a name");
    let join = ClassicJoin {
        token: 0,
        member_id: None,
        new_id: new_member_id(),
        instance_id: None,
        client: String::new(),
        host: String::new(),
        principal: None,
        has_hidden_topic: false,
        protocol_type: "consumer".to_owned(),
        protocols: vec![ClassicProtocol { name: "stream".to_owned(), metadata: Vec::new().into() }],
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
    };
    let member = engine.join_classic_group(&who, &group, join).await.expect("it joins").member_id;
    let path = "/v1/groups/streams/assignor";
    harness.json(Method::PUT, path, &json!({ "assignor": "range" })).await.expect(204);
    let described = harness.get("/v1/groups/streams").await.expect(200).json();
    let warning = described["assignor_warning"].as_str().expect("a warning");
    assert!(warning.starts_with("the assignor range is not used"), "{warning}");
    assert_eq!(described["classic"]["protocol"], "stream");
    assert!(described["classic"]["module_obstacle"].is_string());
    harness.delete(path).await.expect(204);
    engine.remove_member(&who, &group, &member, None).await.expect("it leaves");
    harness.delete("/v1/groups/streams").await.expect(204);
}

async fn a_dry_run_changes_nothing(harness: &Harness) {
    let answer =
        set(harness, json!([{ "topic": "invoices", "partition": 0, "offset": "latest" }]), true).await.expect(200);
    assert_eq!((&answer.json()["dry_run"], &answer.json()["offsets"][0]["committed"]), (&json!(true), &json!(0)));
    harness.get(PATH).await.expect(404);
}

async fn set_offsets_are_returned(harness: &Harness) {
    let offsets = json!([
        { "topic": "invoices", "partition": 2, "offset": "earliest" },
        { "topic": "invoices", "partition": 0, "offset": 0 },
        { "topic": "invoices", "partition": 1, "offset": "time:1700000000123" },
    ]);
    let answer = set(harness, offsets, false).await.expect(200).json();
    assert_eq!((answer["dry_run"].clone(), answer["offsets"].as_array().map(Vec::len)), (json!(false), Some(3)));
    let reported = harness.get(PATH).await.expect(200).json();
    assert_eq!(reported["group"], "billing");
    let partitions: Vec<_> =
        reported["offsets"].as_array().expect("offsets").iter().map(|o| o["partition"].clone()).collect();
    assert_eq!(json!(partitions), json!([0, 1, 2]));
    assert!(reported["offsets"][0]["committed_at"].as_i64().is_some_and(|at| at > 1_700_000_000_000));
    assert_eq!(reported["offsets"][0]["lag"], 0);
}

async fn invalid_positions_are_all_named(harness: &Harness) {
    let before = harness.get(PATH).await.expect(200).json();
    let offsets = json!([
        { "topic": "invoices", "partition": 0, "offset": 0 },
        { "topic": "invoices", "partition": 9, "offset": 0 },
        { "topic": "nowhere", "partition": 0, "offset": 0 },
        { "topic": "invoices", "partition": 1, "offset": 99 },
    ]);
    let answer = set(harness, offsets, false).await.expect(422);
    let errors = answer.json()["errors"].as_array().expect("places").clone();
    let pointers: Vec<_> = errors.iter().map(|error| error["pointer"].as_str().expect("a pointer")).collect();
    assert!(pointers.iter().zip(["/offsets/1", "/offsets/2", "/offsets/3"]).all(|(is, place)| is.starts_with(place)));
    assert_eq!((answer.code().as_str(), pointers.len()), ("invalid-offset", 3));
    let bad = set(harness, json!([{ "topic": "a b", "partition": 0, "offset": 0 }]), false).await.expect(422);
    assert_eq!(bad.json()["errors"][0]["pointer"], "/offsets/0/topic");
    let bad = set(harness, json!([{ "topic": "invoices", "partition": 0, "offset": "soon" }]), false).await.expect(422);
    assert_eq!(bad.json()["errors"][0]["pointer"], "/offsets/0/offset");
    let twice = json!({ "topic": "invoices", "partition": 1, "offset": 0 });
    let bad = set(harness, json!([twice, { "topic": "invoices", "partition": 2, "offset": 0 }, twice]), false).await;
    let bad = bad.expect(422);
    assert_eq!((bad.code().as_str(), bad.json()["errors"].as_array().map(Vec::len)), ("invalid-field", Some(1)));
    assert_eq!(bad.json()["errors"][0]["pointer"], "/offsets/2/partition");
    assert_eq!(harness.get(PATH).await.expect(200).json(), before, "nothing was committed");
}

/// Members join, read, commit, reject and leave; each documented response occurs.
async fn members_come_and_go(harness: &Harness) {
    let records = json!({ "records": [{ "value": 1, "partition": 0 }, { "value": 2, "partition": 0 }] });
    harness.json(Method::POST, "/v1/topics/invoices/records", &records).await.expect(200);
    let join = json!({ "topics": ["invoices"], "instance_id": "desk-1" });
    let path = "/v1/groups/clerks/members";
    harness.json(Method::POST, path, &json!({ "topics": ["nowhere"] })).await.expect(404);
    harness.json(Method::POST, path, &json!({ "topics": [] })).await.expect(422);
    let joined = harness.json(Method::POST, path, &join).await.expect(201);
    let member = joined.header("location").to_owned();
    // Joining never waits, and the assignment may need several fetches.
    let mut fetched = json!({ "records": [] });
    while fetched["records"] == json!([]) {
        fetched = harness.get(&format!("{member}/records?wait_ms=60000")).await.expect(200).json();
    }
    assert_eq!((&fetched["records"][0]["topic"], &fetched["state"]), (&json!("invoices"), &json!("stable")));
    let again = harness.json(Method::POST, &format!("{member}/records"), &json!({ "cursor": fetched["cursor"] })).await;
    assert_eq!(again.expect(200).json()["records"], json!([]), "it continues after them");
    let membership =
        harness.send(harness.request(Method::POST, &format!("{member}/heartbeat"))).await.expect(200).json();
    assert_eq!(membership["assignment"], fetched["assignment"]);

    let commit = |body: Value| {
        let path = format!("{member}/commit");
        async move { harness.json(Method::POST, &path, &body).await }
    };
    commit(json!({ "cursor": fetched["cursor"] })).await.expect(200);
    commit(json!({ "offsets": [invoice_position(99)] })).await.expect(422);
    commit(json!({ "offsets": [{ "topic": "orders", "partition": 0, "offset": 0 }] })).await.expect(409);
    let reject = |offset: u64| {
        let path = format!("{member}/reject");
        let body = json!({ "records": [invoice_position(offset)], "reason": "illegible" });
        async move { harness.json(Method::POST, &path, &body).await }
    };
    let letters = reject(0).await.expect(200).json();
    assert_eq!(letters["dead_letters"][0]["topic"], "invoices.dead-letter");
    reject(99).await.expect(422);

    what_groups_there_are(harness, "clerks").await;
    strangers(harness, &member, &fetched["cursor"]).await;
    let replaced = harness.json(Method::POST, path, &join).await.expect(201);
    let cursor = fetched["cursor"].as_str().expect("a cursor");
    every_call(harness, &member, cursor, 409, "fenced-instance").await;
    harness.delete(replaced.header("location")).await.expect(204);
    harness.delete("/v1/groups/clerks").await.expect(204);
    harness.delete("/v1/groups/clerks").await.expect(404);
}

fn invoice_position(offset: u64) -> Value {
    json!({ "topic": "invoices", "partition": 0, "offset": offset })
}

/// The group is listed and described, and its offsets can be changed only by its members.
async fn what_groups_there_are(harness: &Harness, group: &str) {
    let list = harness.get("/v1/groups?limit=1000").await.expect(200).json();
    let stable = json!({ "group": group, "state": "stable", "members": 1 });
    assert!(list["groups"].as_array().expect("groups").contains(&stable), "{list}");
    assert_eq!(harness.get("/v1/groups?cursor=%3F").await.expect(400).code(), "invalid-cursor");
    let path = format!("/v1/groups/{group}");
    let described = harness.get(&path).await.expect(200).json();
    assert_eq!((&described["assignor"], described.get("fallback")), (&json!("cooperative-sticky"), None));
    let offset = described["offsets"].as_array().expect("offsets").iter().find(|offset| offset["partition"] == 0);
    let offset = offset.expect("it was committed");
    assert_eq!((&offset["committed"], &offset["lag"], &offset["lag_ms"]), (&json!(2), &json!(0), &json!(0)));
    assert_eq!(harness.get("/v1/groups/nobody").await.expect(404).code(), "group-not-found");
    assert_eq!(harness.delete(&path).await.expect(409).code(), "group-not-empty");
    let reset = json!({ "offsets": [{ "topic": "invoices", "partition": 0, "offset": "earliest" }] });
    let refused = harness.json(Method::PUT, &format!("{path}/offsets"), &reset).await.expect(409);
    assert_eq!(refused.code(), "group-not-empty");
}

/// Unknown members and cursors of other groups are rejected.
async fn strangers(harness: &Harness, member: &str, cursor: &Value) {
    let cursor = cursor.as_str().expect("a cursor");
    for stranger in
        ["/v1/groups/clerks/members/nobody", "/v1/groups/no-group/members/nobody", "/v1/groups/clerks/members/%20"]
    {
        // The cursor is checked before the member.
        every_call(harness, stranger, "", 404, "unknown-member").await;
    }
    let other = member.replace("clerks", "painters");
    harness.get(&format!("{other}/records?cursor={cursor}")).await.expect(410);
    harness.json(Method::POST, &format!("{other}/commit"), &json!({ "cursor": cursor })).await.expect(410);
    harness.json(Method::POST, &format!("{other}/records"), &json!({ "cursor": cursor })).await.expect(410);
    harness.get(&format!("{member}/records?cursor=x")).await.expect(400);
    harness.json(Method::POST, &format!("{member}/records"), &json!({ "cursor": "x" })).await.expect(400);
    harness.json(Method::POST, &format!("{member}/records"), &json!({})).await.expect(422);
}

/// All requests of the member get this error.
async fn every_call(harness: &Harness, member: &str, cursor: &str, status: u16, code: &str) {
    let reject = json!({ "records": [{ "topic": "invoices", "partition": 0, "offset": 0 }], "reason": "r" });
    for answer in [
        harness.get(&format!("{member}/records?cursor={cursor}")).await,
        harness.json(Method::POST, &format!("{member}/records"), &json!({ "cursor": cursor })).await,
        harness.json(Method::POST, &format!("{member}/commit"), &json!({ "cursor": cursor })).await,
        harness.send(harness.request(Method::POST, &format!("{member}/heartbeat"))).await,
        harness.json(Method::POST, &format!("{member}/reject"), &reject).await,
        harness.delete(member).await,
    ] {
        assert_eq!(answer.expect(status).code(), code);
    }
}

async fn a_name_is_any_text_and_is_escaped_in_addresses(harness: &Harness) {
    let path = "/v1/groups/eu%2Fwest%20%C3%BC%3F%25";
    let join = json!({ "topics": ["invoices"] });
    let joined = harness.json(Method::POST, &format!("{path}/members"), &join).await.expect(201);
    let member = format!("{path}/members/{}", joined.json()["member_id"].as_str().expect("an id"));
    assert_eq!(joined.header("location"), member);
    assert_eq!(harness.get(path).await.expect(200).json()["group"], "eu/west ü?%");
    harness.delete(&member).await.expect(204);
    harness.delete(path).await.expect(204);
}
