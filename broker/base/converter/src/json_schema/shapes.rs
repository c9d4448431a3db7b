//! The shape of a schema's values, and a schema for a shape. Both know the notes that Kafka Connect writes.

use std::collections::BTreeMap;

use levada_model::limits::{SCHEMA_DEPTH_MAX, SCHEMA_STEPS_MAX};
use levada_model::{ConnectType, TimeUnit, ordered};
use serde_json::{Value, json};

use super::graph::{ANY, ARRAY, BOOLEAN, Child, Graph, INTEGER, NULL, NUMBER, Node, NodeId, OBJECT, ROOT, STRING};
use super::rules::PATH_NODES_MAX;
use crate::shape::{DEFAULT_PRECISION, NESTED_FIELDS_MAX, Shape};

/// How a generated schema allows null.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Nulls {
    Branch,
    /// Like `Branch`, but a part that is any JSON gets no keyword, so Connect cannot read its null.
    TypedBranch,
    Listed,
}

struct Expander<'a> {
    graph: &'a Graph,
    /// For each schema that is being expanded, its parts that have nested schemas. A recursive type repeats them.
    path: Vec<Vec<NodeId>>,
    nested_fields: usize,
    steps: usize,
}

pub(super) fn shape_of(graph: &Graph) -> Shape {
    Expander { graph, path: Vec::new(), nested_fields: 0, steps: 0 }.shape(vec![ROOT], 0).unwrap_or(Shape::Json)
}

/// Objects are closed, because only then a later version may add a property.
///
/// Connect reads its notes only beside a single type, so null is a branch of its own. A subject that lists it among the
/// types keeps that form, because the other one has no NaN, and is not compatible. `previous` is the subject's latest
/// version.
pub(crate) fn text_for(name: &str, shape: &Shape, previous: Option<&str>) -> String {
    let nulls = match previous {
        Some(text) if text.contains(r#""type":["null","#) => Nulls::Listed,
        Some(text) if has_bare_json(text) => Nulls::TypedBranch,
        _ => Nulls::Branch,
    };
    let keywords =
        if matches!(shape, Shape::Struct(_)) { typed_keywords(shape, None, nulls) } else { keywords_for(shape, nulls) };
    let comma = if keywords.is_empty() { "" } else { "," };
    format!(r#"{{"$schema":"http://json-schema.org/draft-07/schema#","title":{}{comma}{keywords}}}"#, json!(name))
}

impl Expander<'_> {
    /// The shape of the values that fit all these nodes. None if that is only null.
    fn shape(&mut self, ids: Vec<NodeId>, depth: usize) -> Option<Shape> {
        self.steps += 1;
        if self.steps > SCHEMA_STEPS_MAX || depth >= SCHEMA_DEPTH_MAX || self.path.len() > PATH_NODES_MAX {
            return Some(Shape::Json);
        }
        let parts = self.graph.with_parts(ids, &mut self.steps);
        if self.graph.types_of(&parts) & !NULL == 0 {
            return None;
        }
        let nested: Vec<_> = parts.iter().copied().filter(|id| self.graph.nodes[*id].has_own_children()).collect();
        if !nested.is_empty() && self.path.contains(&nested) {
            return Some(Shape::Json);
        }
        self.path.push(nested);
        let mut shape = Some(self.plain_shape(&parts, depth));
        let graph = self.graph;
        for choices in parts.iter().map(|id| graph.nodes[*id].choices()).filter(|choices| !choices.is_empty()) {
            let chosen = widest(choices.iter().filter_map(|branch| self.shape(vec![branch.id], depth)).collect());
            shape = shape.zip(chosen).map(|shapes| match shapes {
                (Shape::Struct(own), Shape::Struct(more)) => {
                    Shape::Struct(merge([own, more], |mut shapes| shapes.remove(0)))
                }
                (Shape::Json, chosen) | (Shape::Map(_), chosen @ Shape::Struct(_)) => chosen,
                (own, _) => own,
            });
        }
        self.path.pop();
        shape
    }

    fn plain_shape(&mut self, parts: &[NodeId], depth: usize) -> Shape {
        let nodes: Vec<_> = parts.iter().map(|id| &self.graph.nodes[*id]).collect();
        let has_properties = nodes.iter().any(|node| !node.children("properties").is_empty());
        let stored = match self.graph.types_of(parts) & !NULL {
            types if has_properties && (types == OBJECT || types == ANY & !NULL) => self.fields(&nodes, depth),
            OBJECT => Shape::Map(self.element(&nodes, "additionalProperties", "patternProperties", depth)),
            ARRAY => Shape::Array(self.element(&nodes, "items", "prefixItems", depth)),
            types => scalar_shape(types, &nodes),
        };
        let (kind, precision) = connect_type(&nodes);
        stored.with_connect_type(kind, Some(precision))
    }

    fn fields(&mut self, nodes: &[&Node], depth: usize) -> Shape {
        let mut by_name: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        for Child { name, id, .. } in nodes.iter().flat_map(|node| node.children("properties")) {
            self.steps += 1 + name.len();
            by_name.entry(name).or_default().push(*id);
        }
        if depth > 0 {
            if self.nested_fields + by_name.len() > NESTED_FIELDS_MAX {
                return Shape::Json;
            }
            self.nested_fields += by_name.len();
        }
        let mut fields: Vec<_> = by_name.into_iter().collect();
        ordered::sort_by_key(&mut fields, |(_, ids)| ids[0]);
        Shape::Struct(
            fields
                .into_iter()
                .map(|(name, ids)| (name.to_owned(), self.shape(ids, depth + 1).unwrap_or(Shape::Json)))
                .collect(),
        )
    }

    /// The shape of the elements that `keyword` describes. With `exceptions`, some elements have another one.
    fn element(&mut self, nodes: &[&Node], keyword: &str, exceptions: &str, depth: usize) -> Box<Shape> {
        if nodes.iter().any(|node| !node.children(exceptions).is_empty()) {
            return Box::new(Shape::Json);
        }
        let ids = nodes.iter().filter_map(|node| node.child(keyword, "")).collect();
        Box::new(self.shape(ids, depth + 1).unwrap_or(Shape::Json))
    }
}

/// The logical type that Connect has written as the title, and the precision of a decimal.
fn connect_type(nodes: &[&Node]) -> (Option<ConnectType>, u32) {
    let [scale, precision] = ["scale", "connect.decimal.precision"]
        .map(|name| nodes.iter().find_map(|node| node.note("connect.parameters")?[name].as_str()));
    let kind = nodes.iter().find_map(|node| ConnectType::named(node.note("title")?.as_str()?, scale));
    (kind, precision.and_then(|digits| digits.parse().ok()).unwrap_or(DEFAULT_PRECISION))
}

fn scalar_shape(types: u8, nodes: &[&Node]) -> Shape {
    let (kind, precision) = connect_type(nodes);
    let [format, encoding, connect_type] = ["format", "contentEncoding", "connect.type"]
        .map(|keyword| nodes.iter().find_map(|node| node.note(keyword)?.as_str()).unwrap_or_default());
    match (types, format) {
        (BOOLEAN, _) => Shape::Boolean,
        (INTEGER, _) if kind == Some(ConnectType::Timestamp(TimeUnit::Milliseconds)) => Shape::Timestamp,
        (INTEGER, _) if format == "int32" || matches!(connect_type, "int8" | "int16" | "int32") => Shape::Int,
        (INTEGER, _) => Shape::Long,
        (NUMBER, _) => match kind {
            Some(ConnectType::Decimal(scale @ 0..)) if precision >= scale.max(1) as u32 => {
                Shape::Decimal { precision, scale: scale as u32 }
            }
            _ => Shape::Double,
        },
        (STRING, "date-time") => Shape::Timestamp,
        (STRING, "date") => Shape::Date,
        (STRING, "partial-time") => Shape::Time,
        (STRING, _) if connect_type == "bytes" || encoding == "base64" => Shape::Bytes,
        (STRING, _) => Shape::String,
        _ if types == NUMBER | STRING && connect_type == "float64" => Shape::Double,
        _ => Shape::Json,
    }
}

/// The shape that takes the values of all these shapes.
fn widest(mut shapes: Vec<Shape>) -> Option<Shape> {
    shapes.dedup();
    if shapes.len() <= 1 {
        return shapes.pop();
    }
    if shapes.iter().any(|shape| matches!(shape, Shape::Connect(_))) {
        return widest(shapes.into_iter().map(Shape::into_stored).collect());
    }
    if shapes.iter().all(|shape| matches!(shape, Shape::Struct(_))) {
        let all =
            shapes.into_iter().filter_map(|shape| if let Shape::Struct(fields) = shape { Some(fields) } else { None });
        return Some(Shape::Struct(merge(all, |shapes| widest(shapes).unwrap_or(Shape::Json))));
    }
    let families: [(Shape, &[Shape]); 3] = [
        (Shape::Long, &[Shape::Int]),
        (Shape::Double, &[Shape::Int, Shape::Long]),
        (Shape::String, &[Shape::Timestamp, Shape::Date, Shape::Time, Shape::Bytes]),
    ];
    let family =
        families.into_iter().find(|(wide, narrow)| shapes.iter().all(|shape| shape == wide || narrow.contains(shape)));
    Some(family.map_or(Shape::Json, |(wide, _)| wide))
}

/// The fields of all lists, in the order of their first use. `select` gets all shapes of one name.
fn merge(
    lists: impl IntoIterator<Item = Vec<(String, Shape)>>,
    select: fn(Vec<Shape>) -> Shape,
) -> Vec<(String, Shape)> {
    let mut by_name: BTreeMap<String, (usize, Vec<Shape>)> = BTreeMap::new();
    for (index, (name, shape)) in lists.into_iter().flatten().enumerate() {
        by_name.entry(name).or_insert((index, Vec::new())).1.push(shape);
    }
    let mut fields: Vec<_> = by_name.into_iter().collect();
    ordered::sort_by_key(&mut fields, |(_, (index, _))| *index);
    fields.into_iter().map(|(name, (_, shapes))| (name, select(shapes))).collect()
}

/// Whether a generated schema has no keyword for a part that is any JSON.
fn has_bare_json(text: &str) -> bool {
    let mut after_indexes = text.split(r#""connect.index":"#).skip(1);
    after_indexes.any(|rest| rest.trim_start_matches(|char: char| char.is_ascii_digit()).starts_with('}'))
        || [r#""items":{}"#, r#""additionalProperties":{}"#].iter().any(|bare| text.contains(bare))
}

/// The members of a schema that also takes null, without its braces. They are text, because `Value` would sort the
/// properties.
fn keywords_for(shape: &Shape, nulls: Nulls) -> String {
    match (shape, nulls) {
        (Shape::Json, Nulls::Branch) => r#""anyOf":[{"type":"null"},{}]"#.to_owned(),
        (Shape::Json, _) => String::new(),
        (Shape::Connect(connect), Nulls::Listed | Nulls::TypedBranch) if connect.column == Shape::Json => String::new(),
        (Shape::Double, Nulls::Listed) => {
            r#""type":["null","number","string"],"pattern":"^(NaN|Infinity|-Infinity)$","connect.type":"float64""#
                .to_owned()
        }
        (_, Nulls::Listed) => typed_keywords(shape, Some("null"), nulls),
        _ => format!(r#""oneOf":[{{"type":"null"}},{{{}}}]"#, typed_keywords(shape, None, nulls)),
    }
}

/// Like `keywords_for`, for a schema with `type`, which may list one more type.
fn typed_keywords(shape: &Shape, other_type: Option<&str>, nulls: Nulls) -> String {
    let (name, rest) = match shape {
        Shape::Json => unreachable!("it has no type"),
        Shape::Connect(connect) => {
            let stored = typed_keywords(&connect.stored, other_type, nulls);
            let title = match connect.kind {
                ConnectType::Date => "Date",
                ConnectType::Time(TimeUnit::Milliseconds) => "Time",
                ConnectType::Timestamp(TimeUnit::Milliseconds) => "Timestamp",
                _ => return stored,
            };
            return format!(r#"{stored},"title":"org.apache.kafka.connect.data.{title}","connect.version":1"#);
        }
        Shape::Boolean => ("boolean", String::new()),
        Shape::Int => ("integer", r#","connect.type":"int32""#.to_owned()),
        Shape::Long => ("integer", r#","connect.type":"int64""#.to_owned()),
        Shape::Double => ("number", r#","connect.type":"float64""#.to_owned()),
        Shape::Decimal { precision, scale } => {
            let title = ConnectType::DECIMAL;
            let parameters = json!({"scale": scale.to_string(), "connect.decimal.precision": precision.to_string()});
            ("number", format!(r#","title":"{title}","connect.type":"bytes","connect.parameters":{parameters}"#))
        }
        Shape::String => ("string", String::new()),
        Shape::Bytes => ("string", r#","contentEncoding":"base64","connect.type":"bytes""#.to_owned()),
        Shape::Timestamp => ("string", r#","format":"date-time""#.to_owned()),
        Shape::Date => ("string", r#","format":"date""#.to_owned()),
        // The format `time` needs an offset. This is the name in RFC 3339 of a time without one.
        Shape::Time => ("string", r#","format":"partial-time""#.to_owned()),
        Shape::Array(item) => ("array", format!(r#","items":{{{}}}"#, keywords_for(item, nulls))),
        Shape::Map(item) => {
            let note = if nulls == Nulls::Listed { "" } else { r#","connect.type":"map""# };
            ("object", format!(r#"{note},"additionalProperties":{{{}}}"#, keywords_for(item, nulls)))
        }
        Shape::Struct(fields) => {
            let fields = fields.iter().enumerate().map(|(index, (name, shape))| {
                let mut keywords = keywords_for(shape, nulls);
                if nulls != Nulls::Listed {
                    let comma = if keywords.is_empty() { "" } else { "," };
                    keywords = format!(r#""connect.index":{index}{comma}{keywords}"#);
                }
                format!("{}:{{{keywords}}}", json!(name))
            });
            (
                "object",
                format!(r#","properties":{{{}}},"additionalProperties":false"#, fields.collect::<Vec<_>>().join(",")),
            )
        }
    };
    let types = other_type.map_or_else(|| Value::from(name), |other| json!([other, name]));
    format!(r#""type":{types}{rest}"#)
}
