//! The test that derives the OpenAPI document: the descriptions of the handlers, completed with what is common to all.

use levada_api::media::{JSON, OCTET_STREAM, PROBLEM, SCHEMA_REGISTRY, TEXT, WASM};
use levada_api::registry::ConfluentError;
use levada_api::{ErrorCode, Problem};
use levada_model::limits::JSON_INTEGER_MAX;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use utoipa::openapi::schema::{KnownFormat, SchemaFormat, Type};
use utoipa::openapi::tag::TagBuilder;
use utoipa::openapi::{ObjectBuilder, RefOr, Schema};
use utoipa::{OpenApi, PartialSchema, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::openapi::{Binary, DOCUMENT, is_open_operation};
use crate::response::{is_catalog_path, is_confluent_path, is_registry_path};
use crate::routes;

#[test]
#[expect(clippy::disallowed_methods, reason = "the document is no file of the broker")]
fn the_committed_document_is_the_generated_one() {
    let described =
        routes::api().descriptions.into_iter().fold(OpenApiRouter::with_openapi(skeleton()), OpenApiRouter::routes);
    let text = to_text(complete(&described.into_openapi()));
    if std::env::var_os("LEVADA_BLESS").is_some() {
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../openapi/v1.json"), text).expect("it is written");
    } else if text != DOCUMENT {
        let generated = std::env::temp_dir().join("levada-openapi.json");
        std::fs::write(&generated, text).expect("it is written");
        panic!("openapi/v1.json differs from {}; run `.ci/generate` and commit it", generated.display());
    }
}

/// The allowed names as a pattern. It does not exclude `.` and `..`, which cannot be segments of a URL anyway.
const NAME_PATTERN: &str = "^[a-zA-Z0-9._-]{1,249}$";
const GROUP_PATTERN: &str = r"^[^\x00-\x1f\x7f-\x9f]{1,249}$";

/// The allowed processor names as a pattern. They are shorter than other names.
const PROCESSOR_PATTERN: &str = "^[a-zA-Z0-9._-]{1,200}$";

/// The start of the document; the paths come from the handlers.
#[derive(OpenApi)]
#[openapi(
    info(title = "Levada", version = "1", license(name = "Apache-2.0", identifier = "Apache-2.0")),
    components(schemas(Problem, ConfluentError))
)]
struct Skeleton;

/// The document without paths.
fn skeleton() -> utoipa::openapi::OpenApi {
    let mut document = Skeleton::openapi();
    document.info.description = Some(DESCRIPTION.to_owned());
    let tags = TAGS.map(|(name, about)| (name, about.to_owned())).into_iter().chain([("Errors", errors())]);
    document.tags =
        Some(tags.map(|(name, about)| TagBuilder::new().name(name).description(Some(about)).build()).collect());
    document
}

const DESCRIPTION: &str = "Levada is a streaming platform that you extend with WebAssembly. Producers write events to a \
    durable, replicated log over REST. Uploaded partitioners, assignors and windowed aggregations run inside the broker, and \
    browser dashboards follow the results over a WebSocket. Start with *Produce* and *Read*.\n\n\
    **Conventions.** Field names are snake_case, timestamps are milliseconds since 1970 (UTC), and integers are below 2^53. \
    A request may give a timestamp as a date, such as `2026-01-31T12:00:00Z`. A date without a time zone is in UTC. The \
    broker rejects unknown or repeated fields and query parameters, and names them in the error.\n\n\
    **Authentication.** If the broker requires authentication, send a token as `Authorization: Bearer TOKEN`. The dashboard \
    uses a session cookie instead. Other web pages use a ticket, which is a scoped, short-lived token.\n\n\
    **Errors.** A response with status 400 or above is `application/problem+json` (RFC 9457), and *Errors* at the end lists \
    every value of its `code`. The operations under *Schemas*, *REST Proxy* and *Iceberg* use the error formats of the APIs \
    that they implement.\n\n\
    **Media types.** Generated clients expect one media type for each request and response, so `content` lists only one, and \
    `x-other-content` lists the alternatives. Send `Accept: application/json, text/plain` to receive the type in `content` \
    wherever you have a choice. Without `Accept`, `/v1/sql` responds with NDJSON, and the schema registry labels its JSON \
    `application/vnd.schemaregistry.v1+json`.";

/// The groups of operations with their descriptions, in the order in which a newcomer needs them.
const TAGS: [(&str, &str); 18] = [
    ("Produce", "Write records to a topic as JSON, NDJSON, CSV or raw bytes"),
    ("Read", "Read a topic or a partition, follow a topic with server-sent events, or look up a key"),
    ("Topics", "Create, list, configure and delete topics"),
    ("WebSocket", "Follow topics and live queries from a browser, with many subscriptions on one connection"),
    (
        "Modules",
        "Upload, test and activate WebAssembly modules and scripts, such as partitioners, assignors, validators, transforms \
        and aggregators",
    ),
    (
        "Processors",
        "Filter, transform and aggregate records from topic to topic inside the broker, and query their windows",
    ),
    ("SQL", "Run one-time and live queries, and create streams, tables and materialized views"),
    ("Consumer groups", "Share the partitions of topics among consumers, and commit offsets"),
    (
        "Queues",
        "Work queues (share groups): workers acknowledge individual records, or a webhook sends them to your URL",
    ),
    ("Transactions", "Write records and commit offsets atomically"),
    ("Inlets", "Ingest endpoints at `/in/NAME`, which verify and deduplicate webhooks and other senders' requests"),
    ("Mirrors", "Change data capture (CDC) from PostgreSQL into tables in Levada"),
    (
        "Schemas",
        "The schema registry, compatible with Confluent's API. It uses Confluent's error format, and ignores unknown \
        parameters and fields",
    ),
    (
        "Access",
        "Authentication and authorization: sessions, single sign-on (SSO), tokens, tickets, principals, grants and quotas",
    ),
    ("Cluster", "Nodes, rebalancing, health checks and metrics"),
    ("Object store", "Check the cluster's object storage, and create and restore backups"),
    (
        "Iceberg",
        "A read-only Apache Iceberg REST catalog of the topics that are stored as Iceberg tables. It uses Iceberg's error \
        format, and ignores unknown parameters",
    ),
    (
        "REST Proxy",
        "The produce operations of Confluent's REST Proxy. They use Confluent's error format, and ignore all query parameters",
    ),
];

/// The paths that come first in the document, and so in their groups. The others follow in alphabetical order.
const FIRST_PATHS: [&str; 7] = [
    "/v1/topics/{topic}/records",
    "/v1/topics/{topic}/values",
    "/v1/topics/{topic}/raw",
    "/v1/topics/{topic}/partitions/{partition}/records",
    "/v1/topics",
    "/v1/topics/{topic}",
    "/v1/modules/{module}",
];

/// The media types that `content` keeps if a request body has several, in order of preference.
const USUAL_REQUEST_TYPES: [&str; 3] = [JSON, OCTET_STREAM, "application/vnd.kafka.json.v2+json"];
/// The media types that `content` keeps if a response has several, in order of preference.
const USUAL_RESPONSE_TYPES: [&str; 3] = [WASM, TEXT, JSON];

/// The document as it is written. A [`Value`] would sort the paths.
#[derive(Serialize)]
struct OrderedDocument {
    #[serde(flatten)]
    other_fields: Value,
    #[serde(serialize_with = "serialize_paths")]
    paths: Value,
}

fn to_text(mut document: Value) -> String {
    let paths = document.as_object_mut().and_then(|fields| fields.remove("paths")).expect("a document has paths");
    let ordered = OrderedDocument { other_fields: document, paths };
    serde_json::to_string_pretty(&ordered).expect("a document is plain data") + "\n"
}

fn serialize_paths<S: Serializer>(paths: &Value, serializer: S) -> Result<S::Ok, S::Error> {
    let mut paths: Vec<(&String, &Value)> = paths.as_object().expect("paths are an object").iter().collect();
    paths.sort_by_key(|(path, _)| FIRST_PATHS.iter().position(|first| *first == path.as_str()).unwrap_or(usize::MAX));
    serializer.collect_map(paths)
}

/// All error codes as a table.
fn errors() -> String {
    let mut text =
        "The values of `code` in an error response.\n\n| code | status | meaning | retry |\n|---|---|---|---|\n"
            .to_owned();
    for code in ErrorCode::ALL {
        let retry = if code.retryable() { "yes" } else { "no" };
        text.push_str(&format!("| `{code}` | {} | {} | {retry} |\n", code.status(), code.title()));
    }
    text
}

impl ToSchema for Binary {}

impl PartialSchema for Binary {
    fn schema() -> RefOr<Schema> {
        let format = SchemaFormat::KnownFormat(KnownFormat::Binary);
        ObjectBuilder::new().schema_type(Type::String).format(Some(format)).into()
    }
}

/// Completes the document with what is common to all handlers.
fn complete(document: &utoipa::openapi::OpenApi) -> Value {
    let mut document = serde_json::to_value(document).expect("a document is plain data");
    let paths = document["paths"].as_object_mut().expect("a document has paths");
    for (path, item) in paths {
        for (method, operation) in item.as_object_mut().expect("a path has operations") {
            if operation.get("responses").is_some() {
                if let Some(body) = operation.get_mut("requestBody") {
                    keep_usual_content(body, &USUAL_REQUEST_TYPES);
                }
                for response in operation["responses"].as_object_mut().expect("responses are an object").values_mut() {
                    keep_usual_content(response, &USUAL_RESPONSE_TYPES);
                }
                complete_path(path, operation);
                complete_login(path, method, operation);
                complete_responses(path, method, operation);
                complete_names(operation);
                if is_registry_path(path) {
                    add_registry_media(operation);
                }
            }
        }
    }
    document["components"]["schemas"]["IcebergError"] = iceberg_error_schema();
    for (name, schema) in document["components"]["schemas"].as_object_mut().expect("a document has schemas") {
        let nullable = NULLABLE_FIELDS.iter().find(|(owner, _)| *owner == name.as_str());
        forbid_null(schema, nullable.map(|(_, fields)| *fields).unwrap_or_default());
    }
    add_security(&mut document);
    bound_integers(&mut document);
    open_free_objects(&mut document);
    document
}

/// Keeps one media type of a body or response; the others move to `x-other-content`.
fn keep_usual_content(message: &mut Value, usual_types: &[&str]) {
    let Some(contents) = message.get_mut("content").and_then(Value::as_object_mut) else { return };
    let Some(usual) = usual_types.iter().copied().find(|media| contents.contains_key(*media)) else { return };
    let (usual, others): (Map<_, _>, Map<_, _>) =
        std::mem::take(contents).into_iter().partition(|(media, _)| media == usual);
    *contents = usual;
    if !others.is_empty() {
        message["x-other-content"] = others.into();
    }
}

/// The registry accepts JSON with its own media type, and sends that type unless the client prefers the plain one.
fn add_registry_media(operation: &mut Value) {
    if let Some(body) = operation.get_mut("requestBody") {
        let json = body["content"][JSON].clone();
        body["x-other-content"][SCHEMA_REGISTRY] = json;
    }
    for response in operation["responses"].as_object_mut().expect("responses are an object").values_mut() {
        let json = response["content"].get(JSON).or(response["x-other-content"].get(JSON)).cloned();
        response["x-other-content"][SCHEMA_REGISTRY] = json.expect("each response of the registry can be JSON");
    }
}

/// The schemes are named once for all operations, and as optional. Some generators would otherwise require a token for
/// each call, and a `ticket` parameter would change the signatures of their methods.
fn add_security(document: &mut Value) {
    document["security"] = json!([{ "token": [] }, { "basic": [] }, { "ticket": [] }, {}]);
    document["components"]["securitySchemes"] = json!({
        "token": {
            "type": "http",
            "scheme": "bearer",
            "description": "A token from `levada token create`, a JWT, or a ticket. A web page that opens a WebSocket sends it as \
                a second subprotocol, `levada.token.TOKEN`.",
        },
        "basic": {
            "type": "http",
            "scheme": "basic",
            "description": "Any user name, with the token as the password. It is for clients that can only take credentials in a URL.",
        },
        "ticket": {
            "type": "apiKey",
            "in": "query",
            "name": "ticket",
            "description": "A ticket from `POST /v1/tickets`, never a token. With a ticket, a page of any origin can read and query \
                the ticket's topics through GET requests, server-sent events and the WebSocket.",
        },
    });
}

/// Adds the rejections of the gate.
fn complete_login(path: &str, method: &str, operation: &mut Value) {
    if is_open_operation(&method.to_uppercase(), path) {
        operation["security"] = json!([]);
        return;
    }
    let stores_records = matches!(operation["tags"][0].as_str(), Some("Produce" | "Transactions"));
    let responses = &mut operation["responses"];
    responses["401"]["description"] = json!("`unauthenticated`");
    let own = responses["403"]["description"].as_str().unwrap_or_default();
    let common = ["`denied`", "`cross-site`"].into_iter().filter(|code| !own.contains(code));
    let codes: Vec<_> = common.chain(Some(own).filter(|own| !own.is_empty())).collect();
    responses["403"]["description"] = json!(codes.join(", "));
    responses["429"] = json!({
        "description": if stores_records { "`quota-exceeded`, `storage-quota`" } else { "`quota-exceeded`" },
        "headers": { "retry-after": { "description": "Seconds until a retry", "schema": { "type": "string" } } },
    });
}

fn complete_responses(path: &str, method: &str, operation: &mut Value) {
    let takes_body = operation.get("requestBody").is_some();
    let responses = operation["responses"].as_object_mut().expect("responses are an object");
    let mut common =
        vec![("400", "A parameter, name, header or the body is malformed"), ("431", "`headers-too-large`")];
    if !matches!(path, "/healthz" | "/readyz") {
        common.push(("421", "`misdirected-request`"));
    }
    let foreign_error =
        if is_catalog_path(path) { Some("IcebergError") } else { is_confluent_path(path).then_some("ConfluentError") };
    if path.starts_with("/v1/") || foreign_error.is_some() {
        common.push(("503", "`starting`, `shutting-down`, `log-fenced`, `overloaded` or a similar code"));
    }
    if !matches!(method, "get" | "head") {
        common.push(("403", "`cross-site`"));
    }
    if takes_body {
        common.push(("408", "`request-timeout`"));
        common.push(("413", "`body-too-large`, or the code of another limit"));
        common.push(("415", "`unsupported-media-type`, `unsupported-encoding`"));
    }
    if returns_json(responses) && foreign_error.is_none() {
        common.push(("406", "`not-acceptable`"));
    }
    for (status, description) in common {
        responses.entry(status).or_insert_with(|| json!({ "description": description }));
    }
    let (media, name) = foreign_error.map_or((PROBLEM, "Problem"), |name| (JSON, name));
    for (status, response) in responses {
        if status.as_str() >= "400" && response.get("content").is_none() {
            let schema = json!({ "schema": { "$ref": format!("#/components/schemas/{name}") } });
            response["content"] = json!({ media: schema });
        }
    }
}

/// The usual parameters of paths: the name, the description, and the description of status 404.
const PATH_PARAMETERS: [(&str, &str, Option<&str>); 9] = [
    ("topic", "The topic's name", Some("`topic-not-found`")),
    ("group", "The group's name", None),
    ("member", "The member's id", Some("`unknown-member`: join again")),
    ("queue", "The queue's name. Queues and consumer groups share one namespace", Some("`queue-not-found`")),
    ("module", "The module's name", Some("`module-not-found`")),
    ("processor", "The processor's name", Some("`processor-not-found`")),
    ("inlet", "The inlet's name", Some("`inlet-not-found`")),
    ("mirror", "The mirror's name", Some("`mirror-not-found`")),
    ("transaction", "The transaction's id", Some("`transaction-not-found`")),
];

/// Adds each parameter of the path that the handler does not describe. An operation that does not create its object
/// also gets the 404 of the path's last parameter, unless it has its own.
fn complete_path(path: &str, operation: &mut Value) {
    let mut not_found = None;
    let names = path.split('/').filter_map(|segment| segment.strip_circumfix('{', '}'));
    for (index, name) in names.enumerate() {
        let usual = PATH_PARAMETERS.into_iter().find(|(usual, ..)| *usual == name);
        not_found = usual.and_then(|(.., not_found)| not_found);
        let mut parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
        if !parameters.iter().any(|own| own["in"] == "path" && own["name"] == name) {
            let (_, description, _) = usual.unwrap_or_else(|| panic!("{path} must describe its parameter {name}"));
            let parameter = json!({
                "name": name,
                "in": "path",
                "description": description,
                "required": true,
                "schema": { "type": "string" },
            });
            parameters.insert(index, parameter);
            operation["parameters"] = parameters.into();
        }
    }
    let responses = operation["responses"].as_object_mut().expect("responses are an object");
    if let Some(description) = not_found
        && !responses.contains_key("201")
    {
        responses.entry("404").or_insert_with(|| json!({ "description": description }));
    }
}

/// Adds the pattern of names to topics, groups, queues, modules, processors and mirrors in paths.
fn complete_names(operation: &mut Value) {
    let parameters = operation.get_mut("parameters").and_then(Value::as_array_mut);
    for parameter in parameters.into_iter().flatten() {
        let pattern = match parameter["name"].as_str() {
            Some("topic" | "module" | "inlet") => NAME_PATTERN,
            Some("group" | "queue") => GROUP_PATTERN,
            Some("processor" | "mirror") => PROCESSOR_PATTERN,
            _ => continue,
        };
        if parameter["in"] == "path" {
            parameter["schema"]["pattern"] = json!(pattern);
        }
    }
}

fn returns_json(responses: &Map<String, Value>) -> bool {
    let successes = responses.iter().filter(|(status, _)| status.starts_with('2'));
    let contents = successes.filter_map(|(_, response)| response["content"].as_object());
    contents.flat_map(Map::keys).any(|media| media == JSON)
}

/// Adds the limits of integers in JSON: below 2^53.
fn bound_integers(value: &mut Value) {
    match value {
        Value::Object(object) => {
            if object.get("format").is_some_and(|format| format == "int64") {
                object.entry("maximum").or_insert_with(|| json!(JSON_INTEGER_MAX));
                object.entry("minimum").or_insert_with(|| json!(-JSON_INTEGER_MAX.cast_signed()));
            }
            object.values_mut().for_each(bound_integers);
        }
        Value::Array(array) => array.iter_mut().for_each(bound_integers),
        _ => {}
    }
}

/// The fields that can be both absent and null, by their schema. Any other `Option` is absent but never null, or has
/// `#[schema(required = true)]` and is null but never absent.
const NULLABLE_FIELDS: &[(&str, &[&str])] = &[
    ("AlterPrincipal", &["groups"]),
    (
        "AlterRegistryConfig",
        &["compatibility", "compatibilityLevel", "compatibilityPolicy", "normalize", "validateNewSchemas"],
    ),
    ("DryRunGroup", &["key"]),
    ("DryRunMember", &["instance_id", "topics"]),
    ("ExecuteBody", &["accept", "group_offsets"]),
    ("ExecuteRecord", RECORD_NULLS),
    ("GroupRecord", &["key"]),
    ("JoinGroup", &["instance_id"]),
    ("Module", &["time_limits", "trial"]),
    ("OpenTransaction", &["partition_count"]),
    ("PartitionOffset", &["timestamp"]),
    ("ProduceRecord", RECORD_NULLS),
    ("ProducerRequest", &["timeout_ms", "transactional_id"]),
    ("ProxyHeader", &["value"]),
    ("ProxyObject", &["headers", "key", "partition_id", "timestamp", "value"]),
    ("ProxyOffset", &["error", "error_code", "offset", "partition"]),
    ("ProxyOffsets", &["key_schema_id", "value_schema_id"]),
    ("ProxyPart", &["schema", "schema_id", "schema_version", "subject", "subject_name_strategy", "type"]),
    ("ProxyPartReport", &["schema_id", "schema_version", "subject"]),
    ("ProxyRecord", &["partition"]),
    ("ProxyRecords", &["key_schema", "key_schema_id", "value_schema", "value_schema_id"]),
    ("ProxyReport", &["key", "value"]),
    ("QueueRecord", &["key"]),
    ("ReadRecord", &["key"]),
    ("Reader", &["principal"]),
    ("Redrive", &["from", "max_redrives", "rate", "remaining", "to", "wait_ms"]),
    ("RejectRecords", &["attempts"]),
    ("RestoreTopic", &["backup", "new_name"]),
    ("SchemaBody", &["guid", "id", "schemaType", "version"]),
    ("SqlLine", &["cursor"]),
    ("TransactionList", &["unread_coordinators"]),
    ("TransactionOffsets", &["member_id"]),
];
const RECORD_NULLS: &[&str] =
    &["key", "key_message", "key_schema_id", "partition", "timestamp", "value_message", "value_schema_id"];

/// Removes the null that utoipa gives each `Option` from the optional fields of a schema, except from `nullable`.
fn forbid_null(schema: &mut Value, nullable: &[&str]) {
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    for (name, field) in schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten() {
        if required.contains(&json!(name)) || nullable.contains(&name.as_str()) {
            continue;
        }
        if field["type"][1] == "null" {
            field["type"] = field["type"][0].clone();
        } else if field["oneOf"][1]["type"] == "null" {
            *field = field["oneOf"][0].clone();
        }
    }
    for keyword in ["allOf", "oneOf"] {
        for part in schema.get_mut(keyword).and_then(Value::as_array_mut).into_iter().flatten() {
            forbid_null(part, nullable);
        }
    }
}

/// Generators create a map for an object with any properties. Java clients send `{}` for an absent map, which would
/// change a setting. With a pattern they create a plain object, and send nothing if it is absent.
fn open_free_objects(value: &mut Value) {
    match value {
        Value::Object(object) => {
            let is_free = object.get("additionalProperties").is_none_or(|more| *more == true);
            if object.get("type").is_some_and(|kind| kind == "object") && !object.contains_key("properties") && is_free
            {
                object.remove("additionalProperties");
                object.insert("patternProperties".to_owned(), json!({ "": {} }));
            }
            object.values_mut().for_each(open_free_objects);
        }
        Value::Array(array) => array.iter_mut().for_each(open_free_objects),
        _ => {}
    }
}

/// The schema of the errors of the Iceberg catalog.
fn iceberg_error_schema() -> Value {
    json!({
        "type": "object",
        "description": "An error of the Iceberg catalog.",
        "required": ["error"],
        "properties": { "error": {
            "type": "object",
            "title": "IcebergErrorModel",
            "required": ["message", "type", "code"],
            "properties": {
                "message": { "type": "string", "description": "What failed, and what to do." },
                "type": { "type": "string", "description": "The name of Iceberg's exception." },
                "code": { "type": "integer", "format": "int32", "description": "The status of the response." },
            },
        } },
    })
}
