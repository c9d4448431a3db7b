//! The schemas of the OpenAPI document that no derive can write. Only the feature `openapi` builds them.

pub(crate) mod groups;
mod processors;
pub(crate) mod records;
pub(crate) mod settings;
