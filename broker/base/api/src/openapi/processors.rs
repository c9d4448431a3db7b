//! The schemas of the steps of a processor.

use utoipa::ToSchema as _;
use utoipa::openapi::schema::{AdditionalProperties, Type};
use utoipa::openapi::{ObjectBuilder, Ref, RefOr, Schema};

use super::schemas;
use crate::{CallStep, FilterStep, JsonKey, MapStep, ProcessorStep, SelectStep, TransformStep};

schemas! {
    ProcessorStep = processor_step_schema, with [FilterStep, MapStep, JsonKey, TransformStep, SelectStep, CallStep];
    FilterStep = filter_step_schema;
}

fn processor_step_schema() -> RefOr<Schema> {
    ObjectBuilder::new()
        .schema_type(Type::Object)
        .description(Some(
            "A step: exactly one of filter, map, rekey, transform, select and call. Its output feeds the next step",
        ))
        .property("filter", Ref::from_schema_name(FilterStep::name()))
        .property("map", Ref::from_schema_name(MapStep::name()))
        .property("rekey", Ref::from_schema_name(JsonKey::name()))
        .property("transform", Ref::from_schema_name(TransformStep::name()))
        .property("select", Ref::from_schema_name(SelectStep::name()))
        .property("call", Ref::from_schema_name(CallStep::name()))
        .additional_properties(Some(AdditionalProperties::<Schema>::FreeForm(false)))
        .into()
}

/// An object with any properties: null differs from absent here, which generated classes do not distinguish, and Java
/// classes cannot have a property `equals`.
fn filter_step_schema() -> RefOr<Schema> {
    let about = "Keeps the records whose value passes all tests. `json` is a JSON pointer to the field to test; an empty \
        pointer selects the whole value. At least one test is required: `equals` and `not_equals` (any JSON), `less` and `greater` (a \
        number or a string), `exists` (true or false), `contains` (a substring, or an element of an array)";
    ObjectBuilder::new()
        .schema_type(Type::Object)
        .description(Some(about))
        .additional_properties(Some(AdditionalProperties::<Schema>::FreeForm(true)))
        .into()
}
