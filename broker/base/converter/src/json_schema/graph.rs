//! A schema and all that it refers to, with the keywords of draft 2020-12. References can make cycles.

use std::collections::BTreeSet;

use serde_json::Value;

/// The index of a node. The nodes of a document are in the order of its text.
pub(super) type NodeId = usize;

/// A set of the types of JSON.
pub(super) type Types = u8;

pub(super) const ROOT: NodeId = 0;

pub(super) const NULL: Types = 1;
pub(super) const BOOLEAN: Types = 2;
pub(super) const INTEGER: Types = 4;
pub(super) const NUMBER: Types = INTEGER | 8;
pub(super) const STRING: Types = 16;
pub(super) const ARRAY: Types = 32;
pub(super) const OBJECT: Types = 64;
pub(super) const ANY: Types = 127;

pub(super) const TYPE_NAMES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("integer", INTEGER),
    ("number", NUMBER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

#[derive(Default)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    /// A sentence for each keyword or format that looks like a rule, and has no effect in its draft.
    pub(super) ignored: BTreeSet<String>,
    /// Roughly the memory of the nodes.
    pub(super) size_bytes: usize,
}

/// One schema. Its `anyOf` and its `oneOf` are nodes of their own, which it has in `allOf`.
#[derive(Default, PartialEq)]
pub(super) struct Node {
    /// The types that `type`, `enum` and `const` allow. The schema `false` has none.
    pub(super) types: Types,
    /// The keywords that restrict values and have no schemas.
    pub(super) rules: Vec<(&'static str, Value)>,
    /// The keywords that describe values.
    pub(super) notes: Vec<(&'static str, Value)>,
    /// The subschemas, sorted by keyword and then by name.
    pub(super) children: Vec<Child>,
    /// The construct that the schema uses and that is not checked, if there is one.
    pub(super) unchecked: Option<&'static str>,
    /// The first of `unevaluatedProperties` and `unevaluatedItems` that it has, if these keywords are checked.
    pub(super) unevaluated: Option<&'static str>,
}

#[derive(PartialEq)]
pub(super) struct Child {
    pub(super) keyword: &'static str,
    /// The name of the subschema if the keyword has an object of schemas; otherwise empty.
    pub(super) name: String,
    pub(super) id: NodeId,
}

impl Node {
    pub(super) fn rule(&self, keyword: &str) -> Option<&Value> {
        self.rules.iter().find(|(own, _)| *own == keyword).map(|(_, value)| value)
    }

    pub(super) fn note(&self, keyword: &str) -> Option<&Value> {
        self.notes.iter().find(|(own, _)| *own == keyword).map(|(_, value)| value)
    }

    /// The only values that it allows.
    pub(super) fn values(&self) -> Option<&[Value]> {
        self.rule("const").map(std::slice::from_ref).or_else(|| Some(self.rule("enum")?.as_array()?))
    }

    pub(super) fn children(&self, keyword: &str) -> &[Child] {
        let rest = &self.children[self.children.partition_point(|child| child.keyword < keyword)..];
        &rest[..rest.partition_point(|child| child.keyword == keyword)]
    }

    pub(super) fn child(&self, keyword: &str, name: &str) -> Option<NodeId> {
        let children = self.children(keyword);
        children.binary_search_by(|child| child.name.as_str().cmp(name)).ok().map(|index| children[index].id)
    }

    /// The other schemas that a value must fit.
    pub(super) fn parts(&self) -> impl Iterator<Item = NodeId> {
        self.children("$ref").iter().chain(self.children("allOf")).map(|child| child.id)
    }

    /// Whether it has other children than its parts.
    pub(super) fn has_own_children(&self) -> bool {
        self.children.len() > self.children("$ref").len() + self.children("allOf").len()
    }

    /// The schemas of which a value must fit one.
    pub(super) fn choices(&self) -> &[Child] {
        match self.children("anyOf") {
            [] => self.children("oneOf"),
            choices => choices,
        }
    }
}

impl Graph {
    /// Returns these nodes and all their parts, sorted. Each visit adds to `steps`.
    pub(super) fn with_parts(&self, mut pending: Vec<NodeId>, steps: &mut usize) -> Vec<NodeId> {
        let mut found = BTreeSet::new();
        while let Some(id) = pending.pop() {
            *steps += 1;
            if found.insert(id) {
                pending.extend(self.nodes[id].parts());
            }
        }
        found.into_iter().collect()
    }

    /// The nodes that the root leads to. Other definitions have no effect.
    pub(super) fn used(&self) -> BTreeSet<NodeId> {
        let mut found = BTreeSet::new();
        let mut pending = vec![ROOT];
        while let Some(id) = pending.pop() {
            if found.insert(id) {
                pending.extend(self.nodes[id].children.iter().map(|child| child.id));
            }
        }
        found
    }

    /// The patterns for strings and for names in these nodes.
    pub(super) fn patterns(&self, ids: &BTreeSet<NodeId>) -> BTreeSet<&str> {
        let mut patterns = BTreeSet::new();
        for node in ids.iter().map(|id| &self.nodes[*id]) {
            patterns.extend(node.rule("pattern").and_then(Value::as_str));
            patterns.extend(node.children("patternProperties").iter().map(|child| child.name.as_str()));
        }
        patterns
    }

    /// The types that all these nodes allow.
    pub(super) fn types_of(&self, parts: &[NodeId]) -> Types {
        parts.iter().fold(ANY, |types, id| types & self.nodes[*id].types)
    }
}

pub(super) fn type_of(value: &Value) -> Types {
    match value {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if number.is_f64() => NUMBER,
        Value::Number(_) => INTEGER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

/// The names that `type` has for these types.
pub(super) fn type_names(types: Types) -> Vec<&'static str> {
    let number = if types & NUMBER > INTEGER { NUMBER } else { INTEGER };
    let named = TYPE_NAMES.iter().filter(|(_, named)| types & named != 0 && (named & NUMBER == 0 || *named == number));
    named.map(|(name, _)| *name).collect()
}
