//! The test that derives the OpenAPI document: the descriptions of the handlers, completed with what is common to all.

use levada_api::media::{JSON, PROBLEM, SCHEMA_REGISTRY, TEXT};
use levada_api::registry::ConfluentError;
use levada_api::{ErrorCode, Problem};
use levada_model::limits::JSON_INTEGER_MAX;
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
fn the_committed_document_is_the_generated_one() {
    let described =
        routes::api().descriptions.into_iter().fold(OpenApiRouter::with_openapi(skeleton()), OpenApiRouter::routes);
    let text =
        serde_json::to_string_pretty(&complete(&described.into_openapi())).expect("a document is plain data") + "\n";
    if std::env::var_os("LEVADA_BLESS").is_some() {
        #[expect(clippy::disallowed_methods, reason = "the document is no file of the broker")]
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../openapi/v1.json"), text).expect("it is written");
    } else {
        assert!(text == DOCUMENT, "openapi/v1.json is not up to date; run `.ci/generate` and commit it");
    }
}

/// The allowed names as a pattern. It does not exclude `.` and `..`, which cannot be segments of a URL anyway.
const NAME_PATTERN: &str = "^[a-zA-Z0-9._-]{1,249}$";
const GROUP_PATTERN: &str = r"^[^\x00-\x1f\x7f-\x9f]{1,249}$";

/// The same for processors, whose names are shorter.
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

const DESCRIPTION: &str = "A durable partitioned log over HTTP.\n\nNames are snake_case, times are milliseconds since 1970 \
    (UTC), integers are below 2^53. Requests may have a date instead of a time, like `2026-01-31T12:00:00Z`; without a zone it \
    is UTC. Unknown or repeated fields and query parameters are rejected, and the error names them.\n\n\
    A broker that needs a login takes a token as `Authorization: Bearer TOKEN`. The dashboard has a cookie instead, and other web \
    pages have a ticket.\n\n\
    Every response with status 400 or above is `application/problem+json` (RFC 9457). All values of its `code` are listed at \
    the end, under *Errors*.\n\nIf a path has responses or bodies of several media types, `content` has only the usual one, \
    because generated clients expect one type. The description and `x-other-content` name the others.";

/// The groups of operations with their descriptions, the most important ones first.
const TAGS: [(&str, &str); 18] = [
    ("Topics", "Create, list, change and delete topics"),
    ("Produce", "Store records"),
    ("Read", "Read records of a partition or a topic, also live"),
    ("Inlets", "Receive signed webhooks and the requests of other senders at `/in/NAME`, and store each delivery once"),
    ("Mirrors", "Keep the tables of a PostgreSQL database as tables of the broker"),
    ("Consumer groups", "Share the partitions of topics among members, and commit offsets"),
    ("Queues", "Share single records among workers, which acknowledge each one; or post them to a URL"),
    ("Transactions", "Store records and commit offsets atomically"),
    ("WebSocket", "Many subscriptions through one connection"),
    ("Modules", "Upload, list, test and delete WebAssembly modules, which filter, change, check and partition records"),
    ("Processors", "Filter, change and aggregate records from topic to topic, and query their windows"),
    ("SQL", "Query topics, and keep streams and tables up to date"),
    (
        "Schemas",
        "The schema registry, with Confluent's API. Its errors have Confluent's form, and it ignores unknown parameters and fields",
    ),
    ("Object store", "The state of the object store, and its backups"),
    (
        "Iceberg",
        "The REST catalog of Apache Iceberg, read-only, for the topics that are tables. Its errors have the form of that \
        catalog, and it ignores unknown parameters",
    ),
    ("REST Proxy", "The produce calls of Confluent's REST Proxy, with its errors. They ignore all query parameters"),
    ("Access", "Log in, and manage tokens, tickets, principals, grants and quotas"),
    ("Cluster", "Nodes, health and metrics"),
];

/// All error codes as a table.
fn errors() -> String {
    let mut text =
        "The values of `code` in a problem.\n\n| code | status | meaning | retry |\n|---|---|---|---|\n".to_owned();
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
                    keep_usual_content(body);
                }
                for response in operation["responses"].as_object_mut().expect("responses are an object").values_mut() {
                    keep_usual_content(response);
                }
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
    add_security(&mut document);
    bound_integers(&mut document);
    open_free_objects(&mut document);
    document
}

/// Keeps one media type of a body or response; the others move to `x-other-content`.
fn keep_usual_content(message: &mut Value) {
    const USUAL: [&str; 2] = [TEXT, JSON];
    let Some(contents) = message.get_mut("content").and_then(Value::as_object_mut) else { return };
    let Some(usual) = USUAL.into_iter().find(|media| contents.contains_key(*media)) else { return };
    let (usual, others): (Map<_, _>, Map<_, _>) =
        std::mem::take(contents).into_iter().partition(|(media, _)| media == usual);
    *contents = usual;
    if !others.is_empty() {
        message["x-other-content"] = others.into();
    }
}

/// The registry sends JSON with its own media type, unless the client prefers the plain one.
fn add_registry_media(operation: &mut Value) {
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
            "description": "Any user, and the token as the password, for clients that can only put it into a URL.",
        },
        "ticket": {
            "type": "apiKey",
            "in": "query",
            "name": "ticket",
            "description": "A ticket from `POST /v1/tickets`, never a token. It reads and queries its topics with GET, also as event \
                streams and through the WebSocket, from a page of any origin.",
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
