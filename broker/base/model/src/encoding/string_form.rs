//! Types that are serialized as the text that they print and parse.

/// Implements the conversions that `#[serde(try_from = "String", into = "String")]` needs, by `FromStr` and `Display`.
#[macro_export]
macro_rules! string_form {
    ($name:ty) => {
        impl TryFrom<String> for $name {
            type Error = <$name as std::str::FromStr>::Err;

            fn try_from(text: String) -> Result<Self, Self::Error> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.to_string()
            }
        }
    };
}

pub(crate) use string_form;
