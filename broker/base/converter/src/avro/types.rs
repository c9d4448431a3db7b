//! The types of a compiled schema. They refer to each other by their index in one table, so they can be recursive.

use std::collections::{HashMap, HashSet};
use std::fmt;

use crate::error::shorten;
use crate::time::Time;

/// An index in the table of types.
pub(super) type TypeId = usize;

pub(super) enum Type {
    Null,
    Boolean,
    Int(Option<Time>),
    Long(Option<Time>),
    Float,
    Double,
    Bytes(Option<Decimal>),
    String,
    Fixed(Box<Fixed>),
    Enum(Box<Enum>),
    Record(Box<Record>),
    Array(TypeId),
    Map(TypeId),
    Union(Box<Union>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Decimal {
    pub(super) precision: u32,
    pub(super) scale: u32,
}

/// The name of a record, an enum or a fixed type.
#[derive(Default)]
pub(super) struct Name {
    /// The name with its namespace.
    pub(super) full: String,
    /// The aliases, as full names.
    pub(super) aliases: HashSet<String>,
}

pub(super) struct Fixed {
    pub(super) name: Name,
    pub(super) size: usize,
    pub(super) decimal: Option<Decimal>,
    pub(super) is_uuid: bool,
}

pub(super) struct Enum {
    pub(super) name: Name,
    pub(super) symbols: Vec<String>,
    pub(super) indexes: HashMap<String, usize>,
    pub(super) has_default: bool,
}

#[derive(Default)]
pub(super) struct Record {
    pub(super) name: Name,
    pub(super) fields: Vec<Field>,
    pub(super) indexes: HashMap<String, usize>,
    /// The index of a field by each of its aliases.
    pub(super) alias_indexes: HashMap<String, usize>,
}

pub(super) struct Field {
    pub(super) name: String,
    /// The JSON before its value: a comma unless it is the first field, its name and a colon.
    pub(super) prefix: Vec<u8>,
    pub(super) aliases: Vec<String>,
    pub(super) type_id: TypeId,
    /// The default, as compact JSON. In a stored schema it may not fit the type.
    pub(super) default: Option<String>,
}

#[derive(Default)]
pub(super) struct Union {
    pub(super) branches: Vec<TypeId>,
    /// The index of a branch by [`Type::label`].
    pub(super) indexes: HashMap<String, usize>,
    /// For each [`JsonKind`], the indexes of the branches that such a value may fit.
    pub(super) candidates: [Vec<usize>; 6],
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonKind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl Type {
    pub(super) fn name(&self) -> Option<&Name> {
        match self {
            Self::Fixed(fixed) => Some(&fixed.name),
            Self::Enum(symbols) => Some(&symbols.name),
            Self::Record(record) => Some(&record.name),
            _ => None,
        }
    }

    pub(super) fn decimal(&self) -> Option<Decimal> {
        match self {
            Self::Bytes(decimal) => *decimal,
            Self::Fixed(fixed) => fixed.decimal,
            _ => None,
        }
    }

    /// What tells the branches of a union apart, and wraps a value in Avro's own JSON.
    pub(super) fn label(&self) -> &str {
        self.name().map_or(self.keyword(), |name| &name.full)
    }

    /// The kinds of JSON that may fit it, in any form of input.
    pub(super) fn json_kinds(&self) -> &'static [JsonKind] {
        match self {
            Self::Null => &[JsonKind::Null],
            Self::Boolean => &[JsonKind::Boolean],
            Self::Int(None) | Self::Long(None) => &[JsonKind::Number],
            Self::Int(_) | Self::Long(_) | Self::Float | Self::Double => &[JsonKind::Number, JsonKind::String],
            _ if self.decimal().is_some() => &[JsonKind::Number, JsonKind::String],
            Self::Bytes(_) | Self::String | Self::Fixed(_) | Self::Enum(_) => &[JsonKind::String],
            Self::Array(_) => &[JsonKind::Array],
            Self::Record(_) | Self::Map(_) => &[JsonKind::Object],
            Self::Union(_) => &[],
        }
    }

    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int(_) => "int",
            Self::Long(_) => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes(_) => "bytes",
            Self::String => "string",
            Self::Fixed(_) => "fixed",
            Self::Enum(_) => "enum",
            Self::Record(_) => "record",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
        }
    }
}

/// Prints a type for a message, such as `long` or `record shop.Order`.
impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.keyword())?;
        self.name().map_or(Ok(()), |name| write!(f, " {}", shorten(&name.full)))
    }
}

impl JsonKind {
    /// The kind of valid JSON without space before it.
    #[inline]
    pub(super) fn of(json: &str) -> Self {
        match json.as_bytes().first() {
            Some(b'n') => Self::Null,
            Some(b't' | b'f') => Self::Boolean,
            Some(b'"') => Self::String,
            Some(b'[') => Self::Array,
            Some(b'{') => Self::Object,
            _ => Self::Number,
        }
    }
}

/// The first of these names, for a message.
pub(super) fn list<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let mut shown: Vec<_> = names.by_ref().take(10).map(shorten).collect();
    if names.next().is_some() {
        shown.push("…");
    }
    format!("[{}]", shown.join(", "))
}
