//! Compares every response with `openapi/v1.json`. Each response in the document must occur in a test.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};

use http::{HeaderMap, Method, StatusCode, header};
use levada_converter::module_config::ConfigSchema;
use serde_json::{Value, json};

use crate::harness::{Harness, read_json};
use crate::scenarios;

/// The committed document, with schemas that allow no further properties.
static DOCUMENT: LazyLock<Value> = LazyLock::new(|| {
    let text = std::fs::read(document_path()).expect("openapi/v1.json is committed");
    let mut document: Value = serde_json::from_slice(&text).expect("JSON");
    close_schemas(&mut document);
    document
});
/// The templates of the paths with their segments. Those with the fewest parameters come first.
static TEMPLATES: LazyLock<Vec<(&str, Vec<&str>)>> = LazyLock::new(|| {
    let paths = DOCUMENT["paths"].as_object().expect("paths");
    let mut templates: Vec<(&str, Vec<&str>)> =
        paths.keys().map(|template| (template.as_str(), template.split('/').collect())).collect();
    templates.sort_by_key(|(template, _)| template.matches('{').count());
    templates
});
static COMPONENTS: LazyLock<String> = LazyLock::new(|| DOCUMENT["components"].to_string());
/// The validators, by the text of their schema. All tests share them, because each takes long to build.
static VALIDATORS: Mutex<BTreeMap<String, Arc<ConfigSchema>>> = Mutex::new(BTreeMap::new());

/// The committed document, and the responses that have occurred.
pub(crate) struct Contract {
    document: &'static Value,
    hits: Mutex<BTreeSet<Hit>>,
}

/// Path template, method in lower case, status.
type Hit = (String, String, String);

/// Whether a path belongs to the Iceberg catalog, whose errors have their own form.
pub(crate) fn is_catalog(path: &str) -> bool {
    path.starts_with("/iceberg/")
}

/// Whether a path belongs to the schema registry or to REST Proxy, whose errors have Confluent's form.
pub(crate) fn is_confluent(path: &str) -> bool {
    let roots = "subjects schemas compatibility config mode contexts associations topics v3 kafka consumers brokers";
    roots.split(' ').any(|root| path.trim_start_matches('/').split(['/', '?']).next() == Some(root))
}

fn document_path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../openapi/v1.json")
}

impl Contract {
    /// Reads the committed document.
    pub(crate) fn load() -> Self {
        Self { document: &DOCUMENT, hits: Mutex::default() }
    }

    /// The committed document, with schemas that allow no further properties.
    pub(crate) fn document(&self) -> &Value {
        self.document
    }

    /// Panics if a response differs from the document. Requests that the document does not list must get a problem.
    pub(crate) fn check(
        &self,
        method: &Method,
        path: &str,
        status: StatusCode,
        headers: &HeaderMap,
        body: Option<&[u8]>,
    ) {
        let what = || format!("{method} {path} → {status} {:?}", body.map(String::from_utf8_lossy));
        assert!(headers.contains_key("x-request-id"), "every answer has an id: {}", what());
        assert!(headers.contains_key("x-content-type-options"), "{}", what());
        let media = media_type(headers);
        let path = if is_confluent(path) { path.trim_end_matches('/') } else { path };
        // The response to HEAD is that to GET without the body.
        let (name, body) =
            if *method == Method::HEAD { ("get".to_owned(), None) } else { (method.as_str().to_lowercase(), body) };
        let Some((template, operation)) = self.operation(path, &name) else {
            if status.is_client_error() || status.is_server_error() {
                let (expected, name) = if is_catalog(path) {
                    ("application/json", "IcebergError")
                } else if is_confluent(path) {
                    (
                        if media.starts_with("application/vnd.schemaregistry") { &*media } else { "application/json" },
                        "ConfluentError",
                    )
                } else {
                    ("application/problem+json", "Problem")
                };
                assert_eq!(media, expected, "{}", what());
                let schema = json!({ "$ref": format!("#/components/schemas/{name}") });
                self.validate(&schema, body.unwrap_or(b"{}"), body.is_some(), &what);
            }
            return;
        };
        let listed = &operation["responses"][status.as_str()];
        assert!(listed.is_object(), "the document does not list the status: {}", what());
        self.hits.lock().expect("no panic").insert((template.clone(), name.clone(), status.as_str().to_owned()));
        match listed["content"].as_object() {
            None => assert!(body.is_none_or(<[u8]>::is_empty), "a body that is not listed: {}", what()),
            Some(contents) => {
                let others = &listed["x-other-content"];
                let content = contents.get(&media).or(others.get(&media)).or(others.get("*/*"));
                let content = content.unwrap_or_else(|| panic!("media type {media:?} is not listed: {}", what()));
                self.check_body(&media, &content["schema"], body, &what);
            }
        }
    }

    fn check_body(&self, media: &str, schema: &Value, body: Option<&[u8]>, what: &dyn Fn() -> String) {
        let Some(body) = body else { return };
        match media {
            "application/x-ndjson" => {
                for line in body.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                    self.validate(schema, line, true, what);
                }
            }
            _ if media.ends_with("json") => self.validate(schema, body, true, what),
            _ => {}
        }
    }

    fn validate(&self, schema: &Value, body: &[u8], there: bool, what: &dyn Fn() -> String) {
        if !there {
            return;
        }
        let value = read_json(body).unwrap_or_else(|error| panic!("{error}: {}", what()));
        let validator = {
            let mut validators = VALIDATORS.lock().expect("no panic");
            let made = validators.entry(schema.to_string()).or_insert_with(|| {
                let whole = format!(r#"{{"allOf":[{schema}],"components":{}}}"#, *COMPONENTS);
                Arc::new(ConfigSchema::parse(&whole).expect("a valid schema"))
            });
            Arc::clone(made)
        };
        if let Err(error) = validator.check(value) {
            panic!("{error}: {}", what());
        }
    }

    /// The operation for `path`, with its template. Literal segments have priority over parameters.
    pub(crate) fn operation(&self, path: &str, method: &str) -> Option<(String, &Value)> {
        let given: Vec<_> = path.split('/').collect();
        let (template, _) = TEMPLATES.iter().find(|(_, wanted)| {
            wanted.len() == given.len()
                && wanted.iter().zip(&given).all(|(wanted, given)| wanted == given || wanted.starts_with('{'))
        })?;
        self.document["paths"][*template].get(method).map(|operation| ((*template).to_owned(), operation))
    }

    /// All responses of the document that have not occurred.
    fn misses(&self) -> Vec<String> {
        let hits = self.hits.lock().expect("no panic");
        let mut misses = Vec::new();
        for (path, method, operation) in self.operations() {
            for status in operation["responses"].as_object().expect("responses").keys() {
                if !hits.contains(&(path.to_owned(), method.to_owned(), status.clone())) {
                    misses.push(format!("{} {path} → {status}", method.to_uppercase()));
                }
            }
        }
        misses
    }

    /// All operations: path template, method in lower case, the operation.
    pub(crate) fn operations(&self) -> impl Iterator<Item = (&str, &str, &Value)> {
        let paths = self.document["paths"].as_object().expect("paths");
        paths.iter().flat_map(|(path, item)| {
            let methods = item.as_object().expect("a path item").iter();
            methods.map(move |(method, operation)| (path.as_str(), method.as_str(), operation))
        })
    }
}

/// The Content-Type without its parameters; empty if it is absent.
pub(crate) fn media_type(headers: &HeaderMap) -> String {
    let text = headers.get(header::CONTENT_TYPE).map_or("", |value| value.to_str().expect("text"));
    text.split(';').next().unwrap_or_default().trim().to_owned()
}

/// The document allows new properties in later versions; this version may only send the listed ones.
fn close_schemas(document: &mut Value) {
    let schemas = document["components"]["schemas"].as_object_mut().expect("schemas");
    for (name, schema) in schemas {
        let open = schema.get("additionalProperties").is_none() && schema.get("unevaluatedProperties").is_none();
        // These are parts of the schemas of a problem and of a subject's version.
        if !["Members", "SchemaContent"].contains(&name.as_str())
            && open
            && (schema.get("properties").is_some() || schema.get("allOf").is_some())
        {
            schema["unevaluatedProperties"] = json!(false);
        }
    }
}

#[tokio::test]
async fn the_served_document_is_the_committed_one_and_names_each_operation_once() {
    let harness = Harness::start(|_| {}).await;
    let live = harness.send(harness.request(Method::GET, "/openapi.json")).await.expect(200).json();
    let committed = std::fs::read(document_path()).expect("openapi/v1.json is committed");
    assert!(live == serde_json::from_slice::<Value>(&committed).expect("JSON"), "it serves openapi/v1.json");
    let ids: Vec<_> = harness.contract.operations().map(|(_, _, operation)| operation["operationId"].clone()).collect();
    assert_eq!(ids.iter().map(Value::to_string).collect::<BTreeSet<_>>().len(), ids.len(), "{ids:?}");
    assert!(
        ids.iter()
            .all(|id: &Value| id.as_str().is_some_and(|id| id.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'))),
        "{ids:?}"
    );
    assert!(live["openapi"].as_str().is_some_and(|version| version.starts_with("3.1.")));
}

#[tokio::test]
async fn every_documented_response_occurs() {
    let contract = Arc::new(Contract::load());
    let harness = Harness::start_under(Arc::clone(&contract), |_| {}).await;
    scenarios::run_all(&harness).await;
    let misses = contract.misses();
    assert!(misses.is_empty(), "listed but never hit:\n{}", misses.join("\n"));
}

#[tokio::test]
async fn the_examples_of_records_to_store_are_accepted() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("orders").await;
    harness.topic("invoices").await;
    let schemas = &harness.contract.document()["components"]["schemas"];
    for (path, body) in [("/v1/topics/orders/records", "ProduceBody"), ("/v1/transactions/execute", "ExecuteBody")] {
        harness.json(Method::POST, path, &schemas[body]["examples"][0]).await.expect(200);
    }
}
