//! The read-only part of Iceberg's REST catalog: one namespace, with a table for each topic that has `iceberg.enable`.
//!
//! Engines send parameters of their own, so unknown ones are ignored. Not here: the form of its errors
//! (`response/iceberg_error.rs`).

use std::collections::BTreeMap;

use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{Method, StatusCode};
use levada_api::{ErrorCode, Problem, echo};
use levada_model::TopicName;
use levada_tables::CatalogError;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::openapi::{ApiRouter, operation};
use crate::problems::{cluster, denied, store};
use crate::request::{Params, segment};
use crate::response::{Json, ProblemResponse, raw_json};
use crate::state::BackendCall;

/// The only namespace.
const NAMESPACE: &str = "topics";
/// What engines may call, in the words of Iceberg's specification.
const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(config))
        .route(operation!(list_namespaces))
        .route(operation!(describe_namespace))
        .route(operation!(list_tables))
        .route(operation!(load_table))
}

/// The settings of the catalog.
#[derive(Serialize, ToSchema)]
struct IcebergConfig {
    /// Default settings, which the client's own settings override. Always empty.
    defaults: BTreeMap<String, String>,
    /// Settings that override the client's own. Always empty.
    overrides: BTreeMap<String, String>,
    /// The endpoints that this catalog supports.
    endpoints: Vec<&'static str>,
}

/// Namespaces, each as the list of its levels.
#[derive(Serialize, ToSchema)]
struct IcebergNamespaceList {
    namespaces: Vec<Vec<&'static str>>,
}

/// A namespace.
#[derive(Serialize, ToSchema)]
struct IcebergNamespace {
    /// The levels of the namespace.
    namespace: Vec<&'static str>,
    /// The properties of the namespace. Always empty.
    properties: BTreeMap<String, String>,
}

/// All tables, by name.
#[derive(Serialize, ToSchema)]
struct IcebergTableList {
    identifiers: Vec<IcebergIdentifier>,
}

/// The name of a table.
#[derive(Serialize, ToSchema)]
struct IcebergIdentifier {
    /// The levels of its namespace.
    namespace: Vec<&'static str>,
    /// The name of its topic.
    name: String,
}

/// A table as of its latest commit.
#[derive(Serialize, ToSchema)]
struct IcebergLoadedTable {
    /// The URL of its metadata file.
    #[serde(rename = "metadata-location")]
    metadata_location: String,
    /// The content of that file.
    #[schema(value_type = Value)]
    metadata: Box<RawValue>,
    /// Settings for the client. Always empty, so the client needs its own credentials for object storage.
    config: BTreeMap<String, String>,
}

/// Checks that `{namespace}` is the one that exists.
struct KnownNamespace;

struct TablePath(TopicName);

/// Describe the Iceberg REST catalog
///
/// A query engine sends this request first. Configure the engine with a catalog URL that ends in `/iceberg`.
#[utoipa::path(get, path = "/iceberg/v1/config", operation_id = "describe_iceberg_catalog", tag = "Iceberg",
    responses((status = 200, description = "The catalog's settings", body = IcebergConfig)))]
async fn config() -> Json<IcebergConfig> {
    Json(IcebergConfig { defaults: BTreeMap::new(), overrides: BTreeMap::new(), endpoints: ENDPOINTS.into() })
}

/// List the Iceberg namespaces
#[utoipa::path(get, path = "/iceberg/v1/namespaces", operation_id = "list_iceberg_namespaces", tag = "Iceberg",
    params(("parent" = Option<String>, Query, nullable = false, description = "List the namespaces nested in this one. \
        The list is always empty")),
    responses(
        (status = 200, description = "The namespace `topics`", body = IcebergNamespaceList),
        (status = 404, description = "`NoSuchNamespaceException`"),
    ))]
async fn list_namespaces(mut params: Params) -> Result<Json<IcebergNamespaceList>, ProblemResponse> {
    let namespaces = match params.text("parent").filter(|parent| !parent.is_empty()) {
        Some(parent) => check_namespace(&parent).map(|_| Vec::new())?,
        None => vec![vec![NAMESPACE]],
    };
    Ok(Json(IcebergNamespaceList { namespaces }))
}

/// Describe an Iceberg namespace
#[utoipa::path(get, path = "/iceberg/v1/namespaces/{namespace}", operation_id = "describe_iceberg_namespace",
    tag = "Iceberg", params(("namespace" = String, Path, description = "`topics`")),
    responses(
        (status = 200, description = "The namespace", body = IcebergNamespace),
        (status = 204, description = "The response to `HEAD` if it exists"),
        (status = 404, description = "`NoSuchNamespaceException`"),
    ))]
async fn describe_namespace(method: Method, _: KnownNamespace) -> Response {
    if method == Method::HEAD {
        return StatusCode::NO_CONTENT.into_response();
    }
    Json(IcebergNamespace { namespace: vec![NAMESPACE], properties: BTreeMap::new() }).into_response()
}

/// List the Iceberg tables whose topics the caller may read
#[utoipa::path(get, path = "/iceberg/v1/namespaces/{namespace}/tables", operation_id = "list_iceberg_tables",
    tag = "Iceberg", params(("namespace" = String, Path, description = "`topics`")),
    responses(
        (status = 200, description = "All tables, in one page", body = IcebergTableList),
        (status = 404, description = "`NoSuchNamespaceException`"),
    ))]
async fn list_tables(BackendCall(backend, who): BackendCall, _: KnownNamespace) -> Json<IcebergTableList> {
    let names = backend.tables.table_names(&who).into_iter();
    let identifiers = names.map(|name| IcebergIdentifier { namespace: vec![NAMESPACE], name: name.to_string() });
    Json(IcebergTableList { identifiers: identifiers.collect() })
}

/// Load an Iceberg table
///
/// Returns the table's metadata, and requires `read` on the topic. The query engine then reads the table's files
/// directly from object storage.
#[utoipa::path(get, path = "/iceberg/v1/namespaces/{namespace}/tables/{table}", operation_id = "read_iceberg_table",
    tag = "Iceberg",
    params(("namespace" = String, Path, description = "`topics`"), ("table" = String, Path, description = "The topic")),
    responses(
        (status = 200, description = "The table's metadata", body = IcebergLoadedTable),
        (status = 204, description = "The response to `HEAD` if it exists"),
        (status = 404, description = "`NoSuchTableException`"),
    ))]
async fn load_table(
    BackendCall(backend, who): BackendCall,
    method: Method,
    _: KnownNamespace,
    TablePath(name): TablePath,
) -> Result<Response, ProblemResponse> {
    if method == Method::HEAD {
        backend.tables.find_table(&who, &name).await?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let table = backend.tables.load_table(&who, &name).await?;
    let metadata_location = table.metadata_location;
    let metadata = raw_json(table.metadata.into());
    Ok(Json(IcebergLoadedTable { metadata_location, metadata, config: BTreeMap::new() }).into_response())
}

impl<S: Sync> FromRequestParts<S> for KnownNamespace {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(segment(parts, "namespace", check_namespace)?)
    }
}

impl<S: Sync> FromRequestParts<S> for TablePath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        // No table has an invalid name. Engines try such names, for example the path of a file.
        let name = segment(parts, "table", |name| {
            TopicName::new(name).map_err(|error| Problem::new(ErrorCode::TopicNotFound, error.to_string()))
        });
        Ok(Self(name?))
    }
}

impl From<CatalogError> for ProblemResponse {
    fn from(error: CatalogError) -> Self {
        let detail = error.to_string();
        Self(match error {
            CatalogError::Denied(error) => denied(&error),
            CatalogError::NotFound(_) => Problem::new(ErrorCode::TopicNotFound, detail),
            CatalogError::NotReady { .. } => Problem::new(ErrorCode::StoreUnavailable, detail),
            CatalogError::Store(error) => store::problem(&error),
            CatalogError::Cluster(error) => cluster::problem(&error),
        })
    }
}

fn check_namespace(name: &str) -> Result<KnownNamespace, Problem> {
    if name == NAMESPACE {
        return Ok(KnownNamespace);
    }
    let detail = format!("there is no namespace {:?}; all tables are in {NAMESPACE:?}", echo(name));
    Err(Problem::new(ErrorCode::NotFound, detail))
}
