//! The schemas for the requests of consumer groups.

use levada_model::limits::{GROUP_TOPICS_MAX, JSON_INTEGER_MAX, REJECT_REASON_CHARS_MAX, REJECT_RECORDS_MAX};
use utoipa::openapi::schema::{ArrayBuilder, KnownFormat, ObjectBuilder, OneOfBuilder, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::schemas;
use crate::groups::{CommitFields, PLACE_RULE};
use crate::{AssignorWord, CommitGroup, GroupStart};

schemas! {
    AssignorWord = assignor_word_schema;
    GroupStart = group_start_schema;
}

/// The strings that a [`GroupStart`] accepts.
const START_PATTERN: &str = "^(earliest|latest|time:.{1,100})$";

impl ToSchema for CommitGroup {
    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        CommitFields::schemas(schemas);
    }
}

impl PartialSchema for CommitGroup {
    fn schema() -> RefOr<Schema> {
        CommitFields::schema()
    }
}

fn assignor_word_schema() -> RefOr<Schema> {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .pattern(Some("^(range|round-robin|sticky|cooperative-sticky|module:.+)$"))
        .description(Some("The assignor, which decides which member reads which partition"))
        .into()
}

pub(crate) fn topics() -> ArrayBuilder {
    let name = ObjectBuilder::new().schema_type(Type::String).pattern(Some("^[a-zA-Z0-9._-]{1,249}$"));
    ArrayBuilder::new()
        .items(name)
        .min_items(Some(1))
        .max_items(Some(GROUP_TOPICS_MAX))
        .unique_items(true)
        .description(Some("The topics to read: at least one, without duplicates"))
}

pub(crate) fn offset() -> OneOfBuilder {
    let number = ObjectBuilder::new()
        .schema_type(Type::Integer)
        .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64)))
        .minimum(Some(0))
        .maximum(Some(JSON_INTEGER_MAX as f64));
    let text = ObjectBuilder::new().schema_type(Type::String).pattern(Some(START_PATTERN));
    OneOfBuilder::new().item(number).item(text).description(Some(PLACE_RULE))
}

fn group_start_schema() -> RefOr<Schema> {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .pattern(Some(START_PATTERN))
        .description(Some("Where the group starts in topics that are new to it: `earliest`, `latest`, `time:MS` or `time:DATE`. The position is fixed once: later members also start there in partitions without a committed offset. Partitions that are added later are read from their start"))
        .into()
}

pub(crate) fn records() -> ArrayBuilder {
    ArrayBuilder::new()
        .items(RefOr::<Schema>::Ref(Ref::from_schema_name("GroupPlace")))
        .min_items(Some(1))
        .max_items(Some(REJECT_RECORDS_MAX))
        .description(Some("The records to reject. The member must own their partitions"))
}

pub(crate) fn reason() -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .max_length(Some(REJECT_REASON_CHARS_MAX))
        .description(Some("The reason, which is stored in the `error` header of the dead letters"))
}
