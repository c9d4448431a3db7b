//! Enums whose values are words that both JSON and plain text show.

/// Declares an enum with rows `Variant = "word"`. Serde, the OpenAPI document and `as_str` all use that word.
macro_rules! words {
    ($(#[$attribute:meta])* pub enum $name:ident { $($(#[$of_variant:meta])* $variant:ident = $word:tt,)+ }) => {
        $(#[$attribute])*
        pub enum $name {
            $($(#[$of_variant])* #[serde(rename = $word)] $variant,)+
        }

        impl $name {
            /// The value as JSON has it, without quotes.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }
    };
}

pub(crate) use words;
