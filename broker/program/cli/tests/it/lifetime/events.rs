//! The list of events. Each one acts as a user or an operator does, and gives the model what that user has chosen or
//! confirmed.

use std::collections::BTreeSet;

use levada_model::MemoryBudget;
use serde_json::{Map, Value, json};

use super::consumers::{place_of, read_topic, receive};
use super::database;
use super::deployment::apply;
use super::kafka::{self, Kafka};
use super::project::{LARGE, ORDERS, PAID, Project, QUEUE, RETURNS, VISITS, WEBHOOK, has_scripts};
use super::shop::Shop;
use super::site::{Login, MEMORY_BYTES, NODES, Site, list, text};
use super::writers::{check_out, track};
use crate::program::slowly;

const EVENTS: &[Event] = &[
    short("days pass: compaction, the expiry of tombstones and the tier", pass_days),
    long("weeks pass: retention", pass_weeks),
    long("all nodes restart", |shop| shop.site.restart()),
    long("a node fails", fail_over),
    long("a disk is replaced, and the old one is started again", replace_disk),
    long("the clock of a node is a month ahead", set_clock_ahead),
    long("partitions are added", |shop| edit(shop, |project| project.partitions += 1)),
    long("partitions are retired", |shop| edit(shop, |project| project.partitions = (project.partitions - 1).max(1))),
    long("a topic is created again", recreate_topic),
    long("apply changes a filter", edit_filter),
    short("apply changes the columns of results", |shop| edit(shop, |project| project.has_more_columns ^= true)),
    long("apply changes an unused column", |shop| edit(shop, |project| project.has_unused_column ^= true)),
    long("apply changes a processor", edit_processor),
    long("apply removes results, and adds them again", remove_and_add_results),
    long("apply reverts the last edit", revert),
    short("a worker rejects a record, and the user redrives it", reject_and_redrive),
    long("a worker rejects a record, and the user returns it to that queue", reject_and_return),
    long("a backup and a restore", back_up_and_restore),
    long("the other team fills the memory for ids", fill_memory_for_ids),
];
const SCRIPT_EVENTS: &[Event] = &[
    long("apply has a broken function", break_function),
    long("a decoder rejects a request, and the user redrives it", break_decoder_and_redrive),
];

/// The most that the weeks of a lifetime last: more than the default retention.
const WEEKS_MS: i64 = 30 * 86_400_000;
/// What a producer takes of the memory for ids, in each partition.
const PRODUCER_BYTES: usize = 480;
/// A partition keeps so many ids also when the memory is full.
const IDS_ALWAYS_KEPT: usize = 128;
/// The other team's partitions at each node.
const CLICK_PARTITIONS: usize = 32;

pub(super) struct Event {
    pub(super) name: &'static str,
    pub(super) is_in_short_form: bool,
    pub(super) happen: fn(&mut Shop),
}

pub(super) fn all() -> impl Iterator<Item = &'static Event> {
    EVENTS.iter().chain(if has_scripts() { SCRIPT_EVENTS } else { &[] })
}

const fn short(name: &'static str, happen: fn(&mut Shop)) -> Event {
    Event { name, is_in_short_form: true, happen }
}

const fn long(name: &'static str, happen: fn(&mut Shop)) -> Event {
    Event { name, is_in_short_form: false, happen }
}

fn pass_days(shop: &mut Shop) {
    let site = &shop.site;
    let compacted = topics(site, |config| config["cleanup.policy"] == "compact");
    with_settings(site, &compacted, json!({ "min.compaction.lag.ms": 0, "delete.retention.ms": 0 }), |name| {
        site.call(Login::Shop, &format!("POST /v1/topics/{name}/compact?wait_ms=60000"), Value::Null);
        let (records, _) = read_topic(site, name, "earliest").expect("it is readable");
        let values = records.iter().filter(|record| !record["value"].is_null());
        values.map(place_of).collect::<BTreeSet<_>>().len() == records.len()
    });
    let endless = topics(site, |config| config["cleanup.policy"] == "delete" && config["retention.ms"] == -1);
    with_settings(site, &endless, json!({ "segment.ms": 1, "local.retention.ms": 1 }), |name| {
        partitions(site, name)
            .iter()
            .all(|partition| partition["tier"]["local_start_offset"] == partition["high_watermark"])
    });
    shop.model.compact();
}

/// The broker's own settings decide which topics lose their records.
fn pass_weeks(shop: &mut Shop) {
    let site = &shop.site;
    let expiring = topics(site, |config| {
        config["cleanup.policy"] == "delete"
            && config["retention.ms"].as_i64().is_some_and(|ms| (0..WEEKS_MS).contains(&ms))
    });
    with_settings(site, &expiring, json!({ "retention.ms": 1 }), |name| is_empty(site, name));
    shop.model.expire();
    // No id lasts so long.
    shop.repeatable.clear();
}

/// The shop's topics whose effective settings meet a condition. Nobody may change the settings of a mirror's tables.
fn topics(site: &Site, is_meant: impl Fn(&Value) -> bool) -> Vec<Value> {
    let listed = site.get("/v1/topics").expect("a list");
    let own = list(&listed["topics"]).iter().filter(|topic| !text(&topic["name"]).starts_with(database::PREFIX));
    own.filter(|topic| is_meant(&topic["effective_config"])).cloned().collect()
}

fn partitions(site: &Site, topic: &str) -> Vec<Value> {
    list(&site.call(Login::Operator, &format!("GET /v1/topics/{topic}"), Value::Null)["partitions"]).to_vec()
}

fn is_empty(site: &Site, topic: &str) -> bool {
    partitions(site, topic).iter().all(|partition| partition["log_start_offset"] == partition["high_watermark"])
}

/// Gives topics short settings, which stand for the passing of time, until they have had their effect.
fn with_settings(site: &Site, topics: &[Value], settings: Value, has_aged: impl Fn(&str) -> bool) {
    let names = topics.iter().map(|topic| text(&topic["name"]));
    for name in names.clone() {
        site.call(Login::Operator, &format!("PATCH /v1/topics/{name}"), json!({ "config": settings }));
    }
    for (name, topic) in names.zip(topics) {
        slowly().block_until(&format!("{name} has aged"), || has_aged(&name));
        let keys = settings.as_object().expect("an object").keys();
        let (own, reset): (Vec<_>, Vec<_>) = keys.partition(|key| !topic["config"][key].is_null());
        let config: Map<_, _> = own.into_iter().map(|key| (key.clone(), topic["config"][key].clone())).collect();
        site.call(Login::Operator, &format!("PATCH /v1/topics/{name}"), json!({ "config": config, "reset": reset }));
    }
}

/// The node stays dead until the next event.
fn fail_over(shop: &mut Shop) {
    let node = *shop.dice.pick(&NODES);
    shop.note(&format!("node {node} is killed"));
    shop.site.kill(node);
}

fn replace_disk(shop: &mut Shop) {
    let node = *shop.dice.pick(&NODES);
    shop.note(&format!("node {node} gets an empty disk"));
    let said = shop.site.replace_disk(node);
    if !said.contains("replaced") {
        shop.violate(&format!("the old disk does not say that it was replaced: {said}"));
    }
}

/// A month is more than the default retention. The clock stays wrong until the next event.
fn set_clock_ahead(shop: &mut Shop) {
    let node = *shop.dice.pick(&NODES);
    shop.note(&format!("it is that of node {node}"));
    shop.site.set_clock_ahead(node);
    slowly().block_until("the cluster names the wrong clock", || {
        let cluster = shop.site.call(Login::Operator, "GET /v1/cluster", Value::Null);
        list(&cluster["nodes"]).iter().any(|node| node["clock_skew"]["uses_majority_time"] == true)
    });
}

fn recreate_topic(shop: &mut Shop) {
    let stream = *shop.dice.pick(&[VISITS, RETURNS]);
    shop.note(&format!("{stream} is deleted"));
    shop.site.call(Login::Shop, &format!("DELETE /v1/topics/{stream}"), Value::Null);
    shop.model.recreate(stream);
    shop.repeatable.retain(|(written, _)| *written != stream);
    apply(shop, shop.model.project);
    shop.resume_processors();
}

fn edit(shop: &mut Shop, change: fn(&mut Project)) {
    let mut project = shop.model.project;
    shop.earlier_project = project;
    change(&mut project);
    apply(shop, project);
}

fn edit_filter(shop: &mut Shop) {
    edit(shop, |project| project.drops_tests ^= true);
}

/// The readers of its sink are warned. The user leaves that warning, or computes the sink again.
fn edit_processor(shop: &mut Shop) {
    edit(shop, |project| project.least_large = 9 - project.least_large);
    if shop.dice.falls(50) {
        shop.check_followers();
        shop.note("the user rebuilds the processor");
        let printed = shop.site.levada(&["sql", &format!("REBUILD {LARGE} ACCEPT REPEATS")]);
        if printed.code == Some(0) {
            shop.model.clear_flaw(LARGE);
        } else {
            shop.violate(&format!("a rebuild that loses nothing is refused: {}", printed.err.trim()));
        }
    }
}

fn revert(shop: &mut Shop) {
    if shop.earlier_project == shop.model.project {
        edit_filter(shop);
        shop.check_laggards();
        shop.check_followers();
    }
    let project = std::mem::replace(&mut shop.earlier_project, shop.model.project);
    apply(shop, project);
}

fn remove_and_add_results(shop: &mut Shop) {
    let project = shop.model.project;
    apply(shop, Project { has_reports: false, ..project });
    apply(shop, project);
}

/// The user accepts no error. So the readers keep their rows, also before the function is mended.
fn break_function(shop: &mut Shop) {
    let project = shop.model.project;
    apply(shop, Project { has_broken_function: true, ..project });
    shop.check_followers();
    apply(shop, project);
}

/// The redrive appends the record. The user accepts that the results count it twice, or leaves their warnings.
fn reject_and_redrive(shop: &mut Shop) {
    let letter = letters_end(&shop.site, PAID);
    let record = reject_job(shop);
    let told = redrive(shop, PAID, letter, json!({ "to": PAID, "force": true }));
    shop.consumers.expect_repeat(&told["readers"].to_string(), QUEUE, &record);
    let marked = shop.model.append_again(PAID, &record["id"].to_string());
    if list(&told["warnings"]).is_empty() {
        shop.violate("a redrive stores a record twice, and does not say so");
    } else if shop.dice.falls(50) {
        shop.check_followers();
        shop.note("the user accepts the repeat");
        for result in marked {
            shop.site.call(Login::Shop, &format!("POST /v1/topics/{result}/accept-repeats"), Value::Null);
            shop.model.accept_repeats(result);
        }
    }
}

fn reject_and_return(shop: &mut Shop) {
    let letter = letters_end(&shop.site, PAID);
    reject_job(shop);
    redrive_harmlessly(shop, PAID, letter, json!({}));
}

/// Returns the value of the rejected record.
fn reject_job(shop: &mut Shop) -> Value {
    let mut jobs = Vec::new();
    slowly().block_until("the queue has a job", || {
        jobs = receive(&shop.site, 1).expect("a response");
        !jobs.is_empty()
    });
    let rejection = json!({ "reject": [jobs[0]["receipt"]], "reason": "no such address" });
    shop.site.call(Login::Shop, &format!("POST /v1/queues/{QUEUE}/acknowledge"), rejection);
    jobs[0]["value"].take()
}

/// The sender has got 200, so the letter is the only copy of its order.
fn break_decoder_and_redrive(shop: &mut Shop) {
    let project = shop.model.project;
    let letter = letters_end(&shop.site, ORDERS);
    apply(shop, Project { has_broken_decoder: true, ..project });
    check_out(shop).expect("the inlet takes the request");
    apply(shop, project);
    redrive_harmlessly(shop, ORDERS, letter, json!({}));
    // Its sender repeats the request next, which would hide a lost letter.
    shop.check(|reader| reader.of == ORDERS);
}

fn redrive_harmlessly(shop: &mut Shop, topic: &str, letter: u64, request: Value) {
    let told = redrive(shop, topic, letter, request);
    if !list(&told["readers"]).is_empty() || !list(&told["warnings"]).is_empty() {
        shop.violate(&format!("a redrive that repeats nothing warns: {told}"));
    }
}

/// Sends the letter with this offset back. Returns the response to the dry run, which the user reads first.
fn redrive(shop: &mut Shop, topic: &str, letter: u64, mut request: Value) -> Value {
    slowly().block_until("the letter is stored", || letters_end(&shop.site, topic) > letter);
    request["remaining"] = json!([{ "partition": 0, "from": letter, "to": letter + 1 }]);
    let [told, report] = [true, false].map(|is_dry_run| {
        request["dry_run"] = is_dry_run.into();
        shop.site.try_call(Login::Shop, &format!("POST /v1/topics/{topic}.dead-letter/redrive"), request.clone())
    });
    match report {
        Ok(report) => shop.note(&format!("redrive: {}", report["results"])),
        Err(problem) => shop.violate(&format!("a redrive is refused: {problem}")),
    }
    told.unwrap_or_default()
}

/// The offset of the next dead letter of a topic. The first letter creates their topic.
fn letters_end(site: &Site, topic: &str) -> u64 {
    let letters = site.get(&format!("/v1/topics/{topic}.dead-letter")).unwrap_or_default();
    letters["partitions"][0]["high_watermark"].as_u64().unwrap_or(0)
}

/// The steps are those of the manual.
fn back_up_and_restore(shop: &mut Shop) {
    shop.site.back_up_and_restore();
    // A restore forgets all ids, as its guide says.
    shop.repeatable.clear();
    shop.resume_processors();
    apply(shop, shop.model.project);
    for queue in [QUEUE, WEBHOOK] {
        shop.site.call(Login::Shop, &format!("POST /v1/queues/{queue}/resume"), Value::Null);
    }
}

/// The other team starts more producers than a node remembers. They share the memory with the ids of the shop's
/// senders.
fn fill_memory_for_ids(shop: &mut Shop) {
    track(shop, IDS_ALWAYS_KEPT + 20).expect("they are stored");
    let site = &shop.site;
    let config = json!({ "durability": "page-cache", "replication.factor": 1, "remote.storage.enable": false });
    let topic = json!({ "name": "ads_clicks", "partitions": CLICK_PARTITIONS * NODES.len(), "config": config });
    let topic = site.call(Login::Ads, "POST /v1/topics", topic);
    let count = MemoryBudget::Producers.of(MEMORY_BYTES) / PRODUCER_BYTES / CLICK_PARTITIONS;
    kafka::start_producers(Kafka { site, login: Login::Ads }, "ads_clicks", count * 9 / 8);
    // When retention has run, the nodes have done their maintenance with a full memory.
    with_settings(site, &[topic], json!({ "retention.ms": 1 }), |name| is_empty(site, name));
    site.call(Login::Ads, "DELETE /v1/topics/ads_clicks", Value::Null);
}
