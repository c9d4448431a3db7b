//! For each operation of the OpenAPI document: at least one request, and the permissions that it needs.

/// What a request gets with all its permissions.
#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome {
    /// This status. Without a permission it gets 403.
    Status(u16),
    /// A list with this text. Without a permission the list does not have it.
    Lists(&'static str),
}

use Outcome::{Lists, Status};

/// The method, the path and an optional body; the permissions; the outcome.
///
/// A permission is `OPERATION KIND NAME`. Operations after a `|` would allow the request too. The rows run in this
/// order on what `prepare` has created, which also has the values for `$NAME`.
pub(super) type Row = (&'static str, &'static [&'static str], Outcome);

const SEES_CLUSTER: &[&str] = &["describe cluster"];
const SEES_SUBJECT: &[&str] = &["describe topic s"];
const MANAGES: &[&str] = &["alter cluster"];
const READS_IN: &[&str] = &["read topic in"];
const MEMBER: &[&str] = &["read group g", "read topic in"];
const WORKER: &[&str] = &["read group q", "read topic in"];

/// For each operation that can stream: a request whose response does not end, and its permissions.
pub(super) const STREAMS: &[(&str, &[&str])] = &[
    ("GET /v1/samples", SEES_CLUSTER),
    ("GET /v1/topics/t/records?filter=module:m", &["read topic t", "read module m"]),
    ("GET /v1/topics/t/partitions/0/records?offset=0&wait_ms=60000", &["read topic t"]),
    ("GET /v1/modules/m/logs", &["read module m"]),
    ("GET /v1/processors/p/logs", &["read processor p"]),
    ("GET /v1/sql?sql=SELECT+n+FROM+t+EMIT+CHANGES", &["read topic t"]),
    (r#"POST /v1/sql {"sql": "SELECT n FROM t EMIT CHANGES"}"#, &["read topic t"]),
    ("POST /v1/topics/t/records", &["write topic t"]),
];

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    // Any principal may ask for these.
    ("GET /v1/whoami", &[], Status(200)),
    ("POST /v1/login-codes", &[], Status(200)),
    ("DELETE /v1/session", &[], Status(204)),
    (r#"POST /v1/tokens {"principal": "tester"}"#, &[], Status(201)),
    ("POST /v1/producers {}", &[], Status(200)),
    ("GET /v1/topic-settings", &[], Status(200)),
    ("GET /v1/module-templates", &[], Status(200)),
    ("GET /v1/wit", &[], Status(200)),
    ("GET /v1/wit/types.wit", &[], Status(200)),
    // Each frame is checked, and not the handshake.
    ("GET /v1/ws", &[], Status(426)),

    ("GET /metrics", SEES_CLUSTER, Status(200)),
    ("GET /v1/cluster", SEES_CLUSTER, Status(200)),
    ("GET /v1/samples", SEES_CLUSTER, Status(200)),
    ("GET /v1/queries", SEES_CLUSTER, Status(200)),
    ("GET /v1/readers", SEES_CLUSTER, Status(200)),
    ("POST /v1/cluster/finalize", MANAGES, Status(204)),
    ("POST /v1/cluster/secure", MANAGES, Status(204)),
    ("POST /v1/cluster/invitations", MANAGES, Status(201)),
    ("POST /v1/cluster/elect {}", MANAGES, Status(200)),
    (r#"POST /v1/cluster/reassign {"topic": "in", "partition": 0, "replicas": [1]}"#, MANAGES, Status(200)),
    ("GET /v1/cluster/rebalance", SEES_CLUSTER, Status(200)),
    ("POST /v1/cluster/rebalance {}", MANAGES, Status(200)),
    ("POST /v1/cluster/rebalance/dry-run", MANAGES, Status(200)),
    ("DELETE /v1/cluster/rebalance", MANAGES, Status(200)),
    ("POST /v1/cluster/nodes/1/drain", MANAGES, Status(409)),
    ("POST /v1/cluster/nodes/1/resume", MANAGES, Status(204)),
    ("DELETE /v1/cluster/nodes/1", MANAGES, Status(409)),

    ("GET /v1/topics", &["describe topic in"], Lists(r#""name":"in""#)),
    ("GET /v1/topics", MANAGES, Lists("__consumer_offsets")),
    ("GET /v1/topic-summary", &["describe topic in"], Lists(r#""name":"in""#)),
    ("GET /v1/topics/in", &["describe topic in"], Status(200)),
    (r#"POST /v1/topics {"name": "new", "config": {"validator": "module:m"}}"#, &["create topic new", "read module m"], Status(201)),
    (r#"PATCH /v1/topics/out {"config": {"validator": "module:m"}}"#, &["alter topic out", "read module m"], Status(200)),
    (r#"POST /v1/topics/new/records {"records": [{"value": 1}]}"#, &["write topic new"], Status(200)),
    (r#"POST /v1/topics/auto/records {"records": [{"value": 1}]}"#, &["write topic auto", "create topic auto"], Status(200)),
    ("POST /v1/topics/new/raw 1", &["write topic new"], Status(200)),
    ("POST /v1/topics/new/values [1]", &["write topic new"], Status(200)),
    (r#"POST /topics/new {"records": [{"value": 1}]}"#, &["write topic new"], Status(200)),
    (r#"POST /topics/new/partitions/0 {"records": [{"value": 1}]}"#, &["write topic new"], Status(200)),
    ("GET /v3/clusters", &[], Status(200)),
    ("POST /v3/clusters/any/topics/new/records {}", &["write topic new"], Status(200)),
    (r#"POST /v1/topics/new/truncate {"offsets": [{"partition": 0, "before": 1}]}"#, &["delete topic new"], Status(200)),
    ("POST /v1/topics/new/accept-repeats", &["alter topic new"], Status(204)),
    ("POST /v1/topics/new/compact", &["alter topic new"], Status(409)),
    ("DELETE /v1/topics/new", &["delete topic new"], Status(204)),

    (r#"POST /subjects/s-key/versions {"schema": "\"long\""}"#, &["write topic s", "create topic s"], Status(200)),
    (r#"POST /subjects/s-key {"schema": "\"long\""}"#, SEES_SUBJECT, Status(200)),
    (r#"POST /compatibility/subjects/s-key/versions {"schema": "\"int\""}"#, SEES_SUBJECT, Status(200)),
    (r#"POST /compatibility/subjects/s-key/versions/1 {"schema": "\"int\""}"#, SEES_SUBJECT, Status(200)),
    ("GET /subjects", SEES_SUBJECT, Lists("s-key")),
    ("GET /schemas", SEES_SUBJECT, Lists("s-key")),
    ("GET /subjects/s-key/versions", SEES_SUBJECT, Status(200)),
    ("GET /subjects/s-key/versions/1", SEES_SUBJECT, Status(200)),
    ("GET /subjects/s-key/versions/1/schema", SEES_SUBJECT, Status(200)),
    ("GET /subjects/s-key/versions/1/referencedby", SEES_SUBJECT, Status(200)),
    ("GET /schemas/ids/1", &["describe topic tiered"], Status(200)),
    ("GET /schemas/ids/1/schema", &["describe topic tiered"], Status(200)),
    ("GET /schemas/ids/1/subjects", &["describe topic tiered"], Status(200)),
    ("GET /schemas/ids/1/versions", &["describe topic tiered"], Status(200)),
    ("GET /schemas/guids/$guid", &["describe topic tiered"], Status(200)),
    ("GET /schemas/types", &[], Status(200)),
    ("GET /contexts", &[], Status(200)),
    ("GET /config", &[], Status(200)),
    (r#"PUT /config {"compatibility": "FULL"}"#, MANAGES, Status(200)),
    ("DELETE /config", MANAGES, Status(200)),
    (r#"PUT /config/s-key {"compatibility": "FULL"}"#, &["alter topic s"], Status(200)),
    ("GET /config/s-key", SEES_SUBJECT, Status(200)),
    ("DELETE /config/s-key", &["alter topic s"], Status(200)),
    ("GET /mode", &[], Status(200)),
    (r#"PUT /mode {"mode": "READONLY"}"#, MANAGES, Status(200)),
    ("DELETE /mode", MANAGES, Status(200)),
    (r#"PUT /mode/s-key {"mode": "READONLY"}"#, &["alter topic s"], Status(200)),
    (r#"PUT /mode/s-key?force=true {"mode": "IMPORT"}"#, MANAGES, Status(200)),
    (r#"POST /subjects/s-key/versions {"schema": "\"null\"", "id": 99}"#, MANAGES, Status(200)),
    ("GET /mode/s-key", SEES_SUBJECT, Status(200)),
    ("DELETE /mode/s-key", &["alter topic s"], Status(200)),
    ("DELETE /subjects/s-key/versions/1", &["delete topic s"], Status(200)),
    ("DELETE /subjects/s-key", &["delete topic s"], Status(200)),

    ("GET /iceberg/v1/config", &[], Status(200)),
    ("GET /iceberg/v1/namespaces", &[], Status(200)),
    ("GET /iceberg/v1/namespaces/topics", &[], Status(200)),
    ("GET /iceberg/v1/namespaces/topics/tables", &["read topic tabled"], Lists("tabled")),
    ("GET /iceberg/v1/namespaces/topics/tables/tabled", &["read topic tabled"], Status(200)),
    ("HEAD /iceberg/v1/namespaces/topics/tables/tabled", &["read topic tabled"], Status(204)),

    ("GET /v1/topics/in/records", READS_IN, Status(200)),
    ("GET /v1/topics/in/records?filter=module:m", &["read topic in", "read module m"], Status(200)),
    ("GET /v1/topics/in/partitions/0/records?offset=0", READS_IN, Status(200)),
    ("GET /v1/topics/in/partitions/0/records?offset=0&filter=module:m", &["read topic in", "read module m"], Status(200)),
    ("GET /v1/topics/in/partitions/0/records/0", READS_IN, Status(200)),
    ("GET /v1/topics/in/offsets?time=0", &["describe topic in"], Status(200)),
    ("GET /v1/topics/in/lookup?key=none", READS_IN, Status(404)),
    ("GET /v1/topics/in/volume", READS_IN, Status(200)),
    ("GET /v1/topics/__consumer_offsets/records", MANAGES, Status(200)),
    ("GET /v1/topics/__audit/records", MANAGES, Status(200)),

    (r#"POST /v1/groups/joined/members {"topics": ["in"]}"#, &["read group joined", "read topic in"], Status(201)),
    ("GET /v1/groups", &["describe group g"], Lists(r#""group":"g""#)),
    ("GET /v1/groups/g", &["describe group g"], Status(200)),
    ("GET /v1/groups/g/members/$member/records?wait_ms=0", MEMBER, Status(200)),
    (r#"POST /v1/groups/g/members/$member/records?wait_ms=0 {"cursor": "$cursor"}"#, MEMBER, Status(200)),
    ("POST /v1/groups/g/members/$member/heartbeat", &["read group g"], Status(200)),
    (r#"POST /v1/groups/g/members/$member/commit {"cursor": "$cursor"}"#, MEMBER, Status(200)),
    (
        r#"POST /v1/groups/g/members/$member/reject {"records": [{"topic": "in", "partition": 0, "offset": 0}], "reason": "r"}"#,
        &["read group g", "read topic in", "write topic in.dead-letter"],
        Status(200),
    ),
    ("POST /v1/topics/in.dead-letter/redrive {}", &["read topic in.dead-letter", "write topic in.dead-letter"], Status(200)),
    ("DELETE /v1/groups/g/members/$member", &["read|alter group g"], Status(204)),
    (r#"PUT /v1/groups/g/assignor {"assignor": "range"}"#, &["alter group g"], Status(204)),
    ("DELETE /v1/groups/g/assignor", &["alter group g"], Status(204)),
    ("GET /v1/groups/g/offsets", &["describe group g"], Status(200)),
    (r#"PUT /v1/groups/g/offsets {"offsets": [{"topic": "in", "partition": 0, "offset": 0}]}"#, MEMBER, Status(200)),

    (r#"POST /v1/producers {"transactional_id": "fresh"}"#, &["write transactional_id fresh"], Status(200)),
    ("POST /v1/transactions $idle", &["write transactional_id idle"], Status(201)),
    ("GET /v1/transactions", &["describe transactional_id kept"], Lists(r#""kept""#)),
    (
        r#"POST /v1/transactions/$kept/offsets {"group": "g", "offsets": [{"topic": "in", "partition": 0, "offset": 1}]}"#,
        &["write transactional_id kept", "read group g", "read topic in"],
        Status(200),
    ),
    ("POST /v1/transactions/$kept/commit", &["write transactional_id kept"], Status(200)),
    ("POST /v1/transactions/$dropped/abort", &["write transactional_id dropped"], Status(200)),
    (
        r#"POST /v1/transactions/execute {"records": [{"topic": "auto", "value": 1}],
            "group_offsets": {"group": "g", "offsets": [{"topic": "in", "partition": 0, "offset": 0}]}}"#,
        &["write topic auto", "read group g", "read topic in"],
        Status(200),
    ),
    ("DELETE /v1/groups/g", &["delete group g"], Status(204)),

    ("GET /v1/queues", &["describe group q"], Lists(r#""name":"q""#)),
    ("GET /v1/queues/q", &["describe group q"], Status(200)),
    ("POST /v1/queues/q/receive", WORKER, Status(200)),
    (r#"POST /v1/queues/q/acknowledge {"extend": [$receipt]}"#, WORKER, Status(200)),
    (r#"POST /v1/transactions/execute {"accept": {"queue": "q", "receipts": [$receipt]}}"#, WORKER, Status(200)),
    ("POST /v1/queues/q/pause", &["alter group q", "read topic in"], Status(200)),
    ("POST /v1/queues/q/resume", &["alter group q", "read topic in"], Status(200)),
    (r#"POST /v1/queues/q/reset {"start": "latest"}"#, &["alter group q", "read topic in"], Status(200)),
    (r#"PUT /v1/queues/q {"topic": "in"}"#, &["alter group q", "read topic in", "write topic in.dead-letter"], Status(200)),
    (
        r#"PUT /v1/queues/new {"topic": "quiet", "config": {"errors.deadletterqueue.topic.name": "letters"}}"#,
        &["create group new", "read topic quiet", "write topic letters", "create topic letters"],
        Status(201),
    ),
    (
        r#"PUT /v1/queues/q/webhook {"url": "$url", "steps": [{"transform": {"module": "m"}}]}"#,
        &["alter group q", "read group q", "read topic in", "read module m"],
        Status(201),
    ),
    ("GET /v1/queues/q/webhook", &["describe group q"], Status(200)),
    ("DELETE /v1/queues/q/webhook", &["alter group q"], Status(204)),
    ("DELETE /v1/queues/q", &["delete group q", "read topic in"], Status(204)),

    (r#"PUT /v1/inlets/i {"topic": "out", "decoder": {"module": "m"}}"#, &["alter topic out", "write topic out", "read module m"], Status(201)),
    (r#"PUT /v1/inlets/i {"topic": "in"}"#, &["alter topic out", "alter topic in", "write topic in"], Status(200)),
    ("GET /v1/inlets", &["describe topic in"], Lists("/in/i")),
    // Without a permission on its topic, an inlet seems not to exist.
    ("GET /v1/inlets/i", &[], Status(404)),
    ("GET /v1/inlets/i/deliveries", READS_IN, Status(200)),
    ("DELETE /v1/inlets/i", &["alter topic in"], Status(204)),

    // The permissions on a mirror are those on the topic with its name.
    (r#"PUT /v1/mirrors/shop {"url": "$database"}"#, &["alter topic shop"], Status(201)),
    ("GET /v1/mirrors", &["describe topic shop"], Lists(r#""name":"shop""#)),
    ("GET /v1/mirrors/shop", &["describe topic shop"], Status(200)),
    ("POST /v1/mirrors/shop/copy", &["alter topic shop"], Status(200)),
    ("POST /v1/mirrors/shop/pause", &["alter topic shop"], Status(200)),
    ("POST /v1/mirrors/shop/resume", &["alter topic shop"], Status(200)),
    ("DELETE /v1/mirrors/shop", &["alter topic shop"], Status(200)),

    (r#"PUT /v1/modules/new {"worlds": ["transform"]}"#, &["create module new"], Status(201)),
    (r#"PUT /v1/modules/new {"worlds": ["transform"], "upper": true}"#, &["alter module new"], Status(201)),
    ("POST /v1/modules/new/versions/1/activate", &["alter module new"], Status(200)),
    (r#"PATCH /v1/modules/new {"record_ms": 200}"#, &["alter module new"], Status(200)),
    ("GET /v1/modules", &["describe module m"], Lists(r#""name":"m""#)),
    ("GET /v1/modules/m", &["describe module m"], Status(200)),
    ("GET /v1/modules/m/stats", &["describe module m"], Status(200)),
    ("GET /v1/modules/m/logs", &["read module m"], Status(200)),
    ("GET /v1/modules/m/versions/1/wasm", &["read module m"], Status(200)),
    (r#"POST /v1/modules/m/dry-run {"world": "transform", "topic": "in"}"#, &["read module m", "read topic in"], Status(200)),
    ("DELETE /v1/modules/new/versions/2", &["delete module new"], Status(204)),
    ("DELETE /v1/modules/new", &["delete module new"], Status(204)),

    (
        r#"PUT /v1/processors/new {"sources": [{"topic": "quiet"}], "steps": [{"transform": {"module": "m"}}],
            "sink": {"topic": "out"}, "on_error": {"then": "dead_letter"}}"#,
        &["create processor new", "read topic quiet", "read module m", "write topic out", "write topic quiet.dead-letter"],
        Status(201),
    ),
    ("DELETE /v1/processors/new", &["delete processor new"], Status(204)),
    ("GET /v1/processors", &["describe processor p"], Lists(r#""name":"p""#)),
    ("GET /v1/processors/p", &["describe processor p"], Status(200)),
    ("GET /v1/processors/p/logs", &["read processor p"], Status(200)),
    ("GET /v1/processors/p/state", &["read processor p", "read topic quiet"], Status(409)),
    ("GET /v1/processors/p/explain?key=k", &["read processor p", "read topic quiet"], Status(409)),
    (r#"POST /v1/processors/p/dry-run {"sources": [{"topic": "in"}], "sink": {"topic": "out"}}"#, READS_IN, Status(200)),
    ("POST /v1/processors/p/pause", &["alter processor p"], Status(200)),
    (r#"POST /v1/processors/p/reset {"start": "earliest"}"#, &["alter processor p"], Status(200)),
    ("POST /v1/processors/p/resume", &["alter processor p"], Status(200)),
    (r#"PUT /v1/processors/p/owner {"owner": "other"}"#, MANAGES, Status(200)),

    ("GET /v1/sql?sql=SELECT+ROWVALUE+FROM+quiet", &["read topic quiet"], Status(200)),
    (r#"POST /v1/sql {"sql": "SELECT a.n FROM quiet a JOIN out b ON a.n = b.n"}"#, &["read topic quiet", "read topic out"], Status(200)),
    (r#"POST /v1/subjects/quiet-value/dry-run {"schema": "\"int\""}"#, &["read topic quiet"], Status(200)),
    (r#"POST /v1/subjects/out-value/dry-run {"schema": "\"int\"", "topic": "quiet"}"#, &["read topic quiet", "describe topic out"], Status(200)),
    (r#"POST /v1/sql/apply {"files": [{"name": "a", "sql": "CREATE STREAM applied (n INT)"}]}"#, &["create topic applied"], Status(200)),
    (r#"POST /v1/sql {"sql": "SHOW TOPICS"}"#, &["describe topic quiet"], Lists(r#""quiet""#)),
    (r#"POST /v1/sql {"sql": "CREATE STREAM s (n INT)"}"#, &["create topic s"], Status(200)),
    (r#"POST /v1/sql {"sql": "INSERT INTO s VALUES (1)"}"#, &["write topic s"], Status(200)),
    (r#"POST /v1/sql {"sql": "DROP STREAM s DELETE TOPIC"}"#, &["delete topic s"], Status(200)),

    (r#"POST /v1/tickets {"topics": ["in", "out"]}"#, &["read topic in", "read topic out"], Status(201)),
    (r#"POST /v1/tokens {"principal": "other"}"#, MANAGES, Status(201)),
    ("GET /v1/tokens", MANAGES, Lists(r#""principal":"other""#)),
    ("POST /v1/tokens/$token/rotate {}", MANAGES, Status(201)),
    ("DELETE /v1/tokens/$token", MANAGES, Status(204)),
    ("GET /v1/principals", SEES_CLUSTER, Status(200)),
    ("GET /v1/principals/other", SEES_CLUSTER, Status(200)),
    (r#"PATCH /v1/principals/tester {"groups": ["g"]}"#, MANAGES, Status(200)),
    ("GET /v1/grants", SEES_CLUSTER, Status(200)),
    (r#"POST /v1/grants {"presets": [{"to": "other", "preset": "admin", "prefix": ""}]}"#, MANAGES, Status(200)),
    (r#"POST /v1/grants/revoke {"presets": [{"to": "other", "preset": "admin", "prefix": ""}]}"#, MANAGES, Status(200)),
    ("GET /v1/quotas", SEES_CLUSTER, Status(200)),
    (r#"PATCH /v1/quotas/other {"connections": 1}"#, MANAGES, Status(200)),
    ("GET /v1/storage-quotas", SEES_CLUSTER, Status(200)),
    (r#"PATCH /v1/storage-quotas {"quotas": [{"prefix": "none", "max_bytes": 1}]}"#, MANAGES, Status(200)),
    ("DELETE /v1/principals/other", MANAGES, Status(204)),

    ("GET /v1/store", MANAGES, Status(200)),
    ("GET /v1/store/backups", MANAGES, Status(200)),
    ("POST /v1/store/backups", MANAGES, Status(201)),
    ("POST /v1/store/verify", MANAGES, Status(200)),
    (r#"POST /v1/store/restore-topic {"topic": "tiered", "new_name": "back"}"#, &["alter cluster", "read topic tiered", "create topic back"], Status(201)),
    ("POST /v1/store/take-over", MANAGES, Status(200)),
    // The last row, because the table then begins again, and changes its topic's description.
    ("DELETE /v1/store?accept_loss=true", MANAGES, Status(200)),
];
