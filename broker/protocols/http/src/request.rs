//! What handlers extract from a request, checked: path segments, query parameters, headers, bodies and media types.

mod body;
mod decompression;
mod input;
mod json;
mod media;
mod page;
mod params;
mod path;
mod registry;

use http::{HeaderMap, header};

use crate::response::LAST_EVENT_ID;

pub(crate) use body::{BodyBytes, BodyStream, ModuleBody, memory_full};
pub(crate) use decompression::compression_of;
pub(crate) use input::{InputMemory, running_now};
pub(crate) use json::{JsonBody, LoginBody, OptionalJsonBody, is_json, is_utf16, read_json, read_object, with_cause};
pub(crate) use media::{AcceptsJson, accepts, content_type, require_json, unsupported_media_type};
pub(crate) use page::{Page, PageParams, cut_page, next_cursor};
pub(crate) use params::{NoParams, Params, TICKET_PARAMETER, digits, invalid_value, json_integer};
pub(crate) use path::{
    FilePath, GroupPath, InletPath, MemberPath, MirrorPath, ModulePath, NodePath, OffsetPath, PartitionPath,
    ProcessorPath, QueuePath, SubjectPath, TokenPath, TopicPath, TransactionPath, VersionPath, segment,
    split_inlet_path, transaction_handle,
};
pub(crate) use registry::{
    RegistryBody, RegistryParams, SchemaIdPath, SchemaSubjectPath, SchemaVersionPath, SentSchema, no_schema, one_of,
};

/// The client's `User-Agent`, without control characters.
pub(crate) fn user_agent(headers: &HeaderMap) -> String {
    let agent = headers.get(header::USER_AGENT).map(|agent| String::from_utf8_lossy(agent.as_bytes()));
    agent.unwrap_or_default().chars().filter(|c| !c.is_control()).collect()
}

/// The header `Last-Event-ID`, unless it is empty. A value that is not ASCII gives an empty text, which is no valid id.
pub(crate) fn last_event_id(headers: &HeaderMap) -> Option<&str> {
    headers.get(LAST_EVENT_ID).filter(|id| !id.is_empty()).map(|id| id.to_str().unwrap_or_default())
}
