//! The headers of a record: a list of pairs or an object, with a string, null or base64 for each name.

use std::fmt;

use bytes::Bytes;
use levada_model::Header;
use levada_model::limits::RECORD_HEADERS_MAX;
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::scalars::{Decoded, Text};
use super::{Path, REPEATED, Step};
use crate::problem::echo;

/// Defines a type that reads a part of the body, with the position of the parser and the bytes to share.
macro_rules! seed {
    ($vis:vis $name:ident: $deserialize:ident => $value:ty) => {
        $vis struct $name<'p, 'b> {
            $vis path: &'p mut Path,
            $vis body: &'b Bytes,
        }

        impl<'de> DeserializeSeed<'de> for $name<'_, '_> {
            type Value = $value;
            fn deserialize<D: Deserializer<'de>>(self, de: D) -> Result<Self::Value, D::Error> {
                de.$deserialize(self)
            }
        }
    };
}

seed!(pub(super) HeadersSeed: deserialize_any => Vec<Header>);

impl<'de> Visitor<'de> for HeadersSeed<'_, '_> {
    type Value = Vec<Header>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of headers, each [name, string or null or {\"base64\":…}], or an object with such values")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let mut headers = Vec::new();
        loop {
            self.path.0.push(Step::Index(headers.len()));
            let next = seq.next_element_seed(HeaderSeed { path: &mut *self.path, body: self.body })?;
            let Some(header) = next else {
                self.path.leave();
                return Ok(headers);
            };
            add(&mut headers, header)?;
            self.path.leave();
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut headers = Vec::new();
        while let Some(Text(name)) = map.next_key()? {
            self.path.0.push(Step::Member(echo(&name).into_owned().into()));
            let value = map.next_value_seed(HeaderValueSeed { path: &mut *self.path, body: self.body })?;
            add(&mut headers, Header { name: name.into_owned(), value })?;
            self.path.leave();
        }
        Ok(headers)
    }
}

fn add<E: serde::de::Error>(headers: &mut Vec<Header>, header: Header) -> Result<(), E> {
    if headers.len() == RECORD_HEADERS_MAX {
        return Err(E::custom(format_args!("a record can have at most {RECORD_HEADERS_MAX} headers")));
    }
    headers.push(header);
    Ok(())
}

seed!(HeaderSeed: deserialize_seq => Header);

impl<'de> Visitor<'de> for HeaderSeed<'_, '_> {
    type Value = Header;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of two: the name, and a string, null or {\"base64\":…}")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let missing = "expected a list of two: the name, and a string, null or {\"base64\":…}";
        self.path.0.push(Step::Index(0));
        let Text(name) = seq.next_element()?.ok_or_else(|| A::Error::custom(missing))?;
        self.path.leave();
        self.path.0.push(Step::Index(1));
        let value = seq
            .next_element_seed(HeaderValueSeed { path: &mut *self.path, body: self.body })?
            .ok_or_else(|| A::Error::custom(missing))?;
        self.path.leave();
        if seq.next_element::<IgnoredAny>()?.is_some() {
            return Err(A::Error::custom(missing));
        }
        Ok(Header { name: name.into_owned(), value })
    }
}

seed!(HeaderValueSeed: deserialize_any => Option<Bytes>);

impl<'de> Visitor<'de> for HeaderValueSeed<'_, '_> {
    type Value = Option<Bytes>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, null or {\"base64\":…}")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(Some(self.body.slice_ref(text.as_bytes())))
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Some(Bytes::copy_from_slice(text.as_bytes())))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut value = None;
        while let Some(Text(name)) = map.next_key()? {
            if name != "base64" {
                return Err(self.path.unknown(&name, "base64"));
            }
            self.path.member("base64");
            if value.is_some() {
                return Err(A::Error::custom(REPEATED));
            }
            value = Some(map.next_value::<Decoded>()?.0);
            self.path.leave();
        }
        value.map(Some).ok_or_else(|| A::Error::custom("the field base64 is missing"))
    }
}
