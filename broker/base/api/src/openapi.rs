//! The schemas of the OpenAPI document that no derive can write. Only the feature `openapi` builds them.

pub(crate) mod groups;
mod processors;
pub(crate) mod records;
pub(crate) mod settings;

/// Implements utoipa's traits with rows `Type = function;`. `with [..]` lists the types to which the schema refers.
macro_rules! schemas {
    ($($name:ident = $schema:ident $(, with [$($other:ident),+])?;)+) => {$(
        impl utoipa::PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                $schema()
            }
        }

        impl utoipa::ToSchema for $name {$(
            fn schemas(all: &mut Vec<(String, RefOr<Schema>)>) {$(
                all.push(($other::name().into_owned(), <$other as utoipa::PartialSchema>::schema()));
                $other::schemas(all);
            )+}
        )?}
    )+};
}

use schemas;
