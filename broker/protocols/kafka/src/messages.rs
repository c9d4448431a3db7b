//! The requests and responses of Kafka 4.3, a module for each API. Kafka's protocol guide explains the fields.
//!
//! A field is declared as `name: Type [versions] null [versions] tag N = default`; the last three parts are optional.
//! In a version without the field, a decoded message has the default, and an encoded message omits it.

/// Declares the API of the `Request` and the `Response` beside it.
macro_rules! api {
    ($name:ident, key $key:literal, versions $versions:expr, flexible $flexible:expr) => {
        impl $crate::codec::ApiRequest for Request {
            type Response = Response;
            const API: &'static $crate::codec::Api = &$crate::codec::Api {
                name: stringify!($name),
                key: $key,
                versions: $versions,
                flexible_from: $flexible,
            };
        }
    };
}

/// The first of its arguments.
macro_rules! first {
    ($first:expr $(, $other:expr)?) => {
        $first
    };
}

/// Declares structures. Each gets only a table of its fields, which the codec interprets: so they compile quickly.
macro_rules! structures {
    ($($structure:ident {
        $($name:ident: $type:ty [$from:literal $(..)? $(..= $to:literal)?]
            $(null [$null:literal ..])? $(tag $tag:literal)? $(= $default:literal)?,)*
    })*) => {$(
        #[derive(Clone, Debug, PartialEq)]
        pub struct $structure {
            $(pub $name: $type,)*
        }

        impl $structure {
            const FIELDS: &[$crate::codec::Field] = &[$($crate::codec::Field {
                name: stringify!($name),
                versions: $from..=first!($($to,)? i16::MAX),
                nullable_from: first!($($null,)? i16::MAX),
                tag: first!($(Some($tag),)? None),
            }),*];
        }

        impl Default for $structure {
            fn default() -> Self {
                Self { $($name: first!($($default,)? Default::default()),)* }
            }
        }

        impl $crate::codec::Wire for $structure {
            fn decode(&mut self, input: &mut $crate::codec::Decoder) -> Result<(), $crate::codec::DecodeError> {
                input.structure(Self::FIELDS, &mut [$(&mut self.$name),*])
            }

            fn encode(&self, output: &mut $crate::codec::Encoder) {
                let tags = [$($((self.$name != Self::default().$name).then_some($tag),)?)*];
                output.structure(Self::FIELDS, &[$(&self.$name),*], &tags);
            }

            #[cfg(feature = "testing")]
            fn fill(&mut self, sample: &mut $crate::codec::Sample) {
                sample.structure(Self::FIELDS, &mut [$(&mut self.$name),*]);
            }
        }
    )*};
}

mod access;
mod configs;
mod groups;
mod nodes;
mod offsets;
mod queues;
mod records;
mod replicas;
mod topics;
mod transactions;

pub use access::*;
pub use configs::*;
pub use groups::*;
pub use nodes::*;
pub use offsets::*;
pub use queues::*;
pub use records::*;
pub use replicas::*;
pub use topics::*;
pub use transactions::*;
