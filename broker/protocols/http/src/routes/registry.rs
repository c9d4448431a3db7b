//! The schema registry, with Confluent's API at the root of the port, because some clients drop the path of their URL.
//!
//! Not here: the form of its errors (`response/confluent_error.rs`), its parameters and bodies (`request/registry.rs`),
//! and the dry run.

mod schemas;
mod settings;
mod subjects;

use axum::response::{IntoResponse, Response};
use http::header;
use levada_api::media::JSON;
use levada_api::registry::{SchemaContent, SchemaLink, SubjectSchema};
use levada_api::{ErrorCode, Problem};
use levada_engine::{Engine, FoundVersion, SchemaImage};
use levada_model::{Principal, SchemaId, SchemaType};
use levada_threads::{CpuWork, run_for};
use utoipa::IntoParams;

use crate::openapi::{ApiRouter, operation};
use crate::request::RegistryParams;
use crate::response::{ConfluentProblem, Json};

type Reply<T> = Result<Json<T>, ConfluentProblem>;

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(subjects::list))
        .route(operation!(subjects::find))
        .route(operation!(subjects::delete))
        .route(operation!(subjects::list_versions))
        .route(operation!(subjects::register))
        .route(operation!(subjects::describe_version))
        .route(operation!(subjects::delete_version))
        .route(operation!(subjects::read_text))
        .route(operation!(subjects::list_users))
        .route(operation!(subjects::check))
        .route(operation!(subjects::check_version))
        .route(operation!(schemas::list))
        .route(operation!(schemas::list_types))
        .route(operation!(schemas::describe))
        .route(operation!(schemas::describe_by_guid))
        .route(operation!(schemas::read_text))
        .route(operation!(schemas::list_subjects))
        .route(operation!(schemas::list_versions))
        .route(operation!(schemas::list_contexts))
        .route(operation!(settings::describe_config))
        .route(operation!(settings::alter_config))
        .route(operation!(settings::delete_config))
        .route(operation!(settings::describe_subject_config))
        .route(operation!(settings::alter_subject_config))
        .route(operation!(settings::delete_subject_config))
        .route(operation!(settings::describe_mode))
        .route(operation!(settings::set_mode))
        .route(operation!(settings::delete_mode))
        .route(operation!(settings::describe_subject_mode))
        .route(operation!(settings::set_subject_mode))
        .route(operation!(settings::delete_subject_mode))
}

/// Declares parameters for the OpenAPI document. [`RegistryParams`] and the extractors of paths read them.
macro_rules! parameters {
    ($($name:ident in $location:ident { $($fields:tt)+ })+) => {$(
        #[derive(IntoParams)]
        #[into_params(parameter_in = $location, rename_all = "camelCase")]
        #[expect(dead_code, reason = "it describes the parameters in the OpenAPI document")]
        struct $name { $($fields)+ }
    )+};
}

parameters! {
    SubjectSegment in Path {
        /// The subject, such as `orders-value`
        subject: String,
    }
    VersionSegment in Path {
        /// The version number, starting at 1; `latest` or -1 for the latest version
        version: String,
    }
    IdSegment in Path {
        /// The schema's id
        id: u32,
    }
    Deleted in Query {
        /// Include soft-deleted versions
        deleted: Option<bool>,
    }
    DeletedOnly in Query {
        /// List only soft-deleted entries
        deleted_only: Option<bool>,
    }
    Permanent in Query {
        /// Permanently remove what has already been soft-deleted. Records that use a removed schema can no longer be
        /// decoded
        permanent: Option<bool>,
    }
    Prefix in Query {
        /// Only subjects that start with this prefix
        subject_prefix: Option<String>,
    }
    Paging in Query {
        /// Skip this many entries
        offset: Option<i32>,
        /// The maximum number of entries; unlimited if absent, 0 or -1
        limit: Option<i32>,
    }
    Format in Query {
        /// `serialized` returns a Protobuf schema as a base64 file descriptor. `resolved` returns an Avro schema with
        /// the referenced types inlined
        format: Option<String>,
    }
    Normalize in Query {
        /// Ignore the order of fields and properties. For a Protobuf schema in text form, also leave maps out when
        /// numbering the message indexes
        normalize: Option<bool>,
    }
    Described in Query {
        /// The subject to name in the response, if the schema is registered under it
        subject: Option<String>,
        /// Also return the highest schema id
        fetch_max_id: Option<bool>,
    }
    Verbose in Query {
        /// Also return the incompatibilities that were found
        verbose: Option<bool>,
    }
    Force in Query {
        /// Allow `IMPORT` mode even if schemas already exist
        force: Option<bool>,
    }
    DefaultToGlobal in Query {
        /// If the subject has no setting of its own, return the registry's global setting
        default_to_global: Option<bool>,
    }
}

/// A schema with its stored text.
fn content(schema: &SchemaImage, params: &RegistryParams) -> SchemaContent {
    let links = schema.references.iter().map(|reference| SchemaLink {
        name: reference.name.clone(),
        subject: reference.subject.to_string(),
        version: reference.version.cast_signed(),
    });
    let is_implied = params.is_old_client && schema.kind == SchemaType::Avro;
    SchemaContent {
        guid: (!params.is_old_client).then(|| schema.guid.to_string()),
        schema_type: (!is_implied).then_some(schema.kind),
        references: links.collect(),
        schema: schema.text.to_string(),
        subject: None,
        version: None,
        max_id: None,
    }
}

/// A schema with its text in the format that the client asks for.
async fn formatted(
    engine: &Engine,
    who: &Principal,
    id: SchemaId,
    schema: &SchemaImage,
    params: &RegistryParams,
) -> Result<SchemaContent, ConfluentProblem> {
    let mut content = content(schema, params);
    let other_text = match schema.kind {
        SchemaType::Protobuf if params.serialized => engine.compiled_schema(who, id).await?.serialized(),
        SchemaType::Protobuf if !schema.is_revised && schema.text.contains("map<") => {
            let Ok(compiled) = engine.compiled_schema(who, id).await else { return Ok(content) };
            run_for(who, CpuWork::Parse, schema.text.len(), move || compiled.corrected_text()).await
        }
        SchemaType::Avro if params.resolved && !schema.references.is_empty() => {
            let compiled = engine.compiled_schema(who, id).await?;
            let resolved = run_for(who, CpuWork::Parse, compiled.size_bytes(), move || compiled.resolved()).await;
            let detail = "with its references written out, the schema has too many levels; omit the format";
            Some(resolved.ok_or_else(|| Problem::new(ErrorCode::InvalidParameter, detail))?)
        }
        _ => None,
    };
    content.schema = other_text.unwrap_or(content.schema);
    Ok(content)
}

fn subject_schema(found: &FoundVersion, content: SchemaContent, params: &RegistryParams) -> SubjectSchema {
    let deleted = (!params.is_old_client).then_some(found.is_deleted);
    SubjectSchema { subject: found.subject.to_string(), version: found.version, id: found.id.0, content, deleted }
}

/// The text of a schema as the whole body.
fn bare_text(content: SchemaContent) -> Response {
    let is_json = content.schema_type != Some(SchemaType::Protobuf);
    ([(header::CONTENT_TYPE, if is_json { JSON } else { "text/plain; charset=utf-8" })], content.schema).into_response()
}
