//! Checks the text of a schema, and makes its graph. A `$ref` finds only the schema's own parts and the given
//! references.
//!
//! A part of a document is a slice of its text, and the address of that slice identifies it.
//!
//! The file is long because it is one recursive parser for the keywords of all drafts.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use fluent_uri::{Uri, UriRef};
use levada_model::limits::{COMPILED_SCHEMAS_BYTES_MAX, SCHEMA_DEPTH_MAX};
use levada_model::{CollectTree, cancellation_point, cancellation_point_now, json, ordered};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::draft::{Draft, beside_ref_warning, format_warning, later_keyword_warning};
use super::graph::{ANY, Child, Graph, Node, NodeId, ROOT, TYPE_NAMES, type_of};
use super::{pattern, value};
use crate::error::{InvalidSchema, Mismatch, schema_too_deep, shorten};
use crate::types::{Reference, Strictness};

/// The maximum length of an `$id`, with the `$id`s around it. Each `$ref` is resolved against it.
const ID_BYTES_MAX: usize = 2048;
/// The maximum length of an annotation whose value is kept. For a default, only its presence counts.
const NOTE_BYTES_MAX: usize = 1024;
/// The URI of a schema without an `$id`.
const ROOT_URI: &str = "json-schema:///";

/// What a schema describes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Record(Strictness),
    /// A node parses the schema of each stored module again, so all that a release has accepted stays valid: any depth
    /// that JSON may have, and a wrong `$ref` or pattern in a definition without a use.
    Config,
}

/// What the value of a keyword is.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Schema,
    Schemas,
    NamedSchemas,
    Count,
    Number,
    Factor,
    Boolean,
    Text,
    Names,
    Values,
    Any,
    Note,
}

/// The keywords that need no code of their own, with the first draft that has them. Unknown keywords have no effect.
const KEYWORDS: &[(Draft, Form, &[&str])] = &[
    (Draft::V4, Form::Schema, &["additionalProperties", "items", "not", "unevaluatedItems", "unevaluatedProperties"]),
    (Draft::V6, Form::Schema, &["contains", "propertyNames"]),
    (Draft::V7, Form::Schema, &["if", "then", "else"]),
    (Draft::V4, Form::Schemas, &["allOf", "anyOf", "oneOf"]),
    (Draft::V2020, Form::Schemas, &["prefixItems"]),
    (Draft::V4, Form::NamedSchemas, &["properties", "patternProperties", "dependencies", "definitions", "$defs"]),
    (Draft::V2019, Form::NamedSchemas, &["dependentSchemas", "dependentRequired"]),
    (Draft::V4, Form::Count, &["minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"]),
    (Draft::V2019, Form::Count, &["minContains", "maxContains"]),
    (Draft::V4, Form::Number, &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"]),
    (Draft::V4, Form::Factor, &["multipleOf"]),
    (Draft::V4, Form::Boolean, &["uniqueItems"]),
    (Draft::V4, Form::Text, &["pattern"]),
    (Draft::V4, Form::Names, &["required"]),
    (Draft::V4, Form::Values, &["enum"]),
    (Draft::V6, Form::Any, &["const"]),
    (Draft::V4, Form::Note, &["default", "title", "format", "contentEncoding", "connect.type", "connect.parameters"]),
];

type Members<'a> = BTreeMap<Cow<'a, str>, &'a str>;

/// A document, or a part with an `$id`.
struct Resource<'a> {
    text: &'a str,
    uri: String,
    draft: Draft,
}

struct Parser<'a> {
    graph: Graph,
    purpose: Purpose,
    ids: HashMap<*const u8, NodeId>,
    /// The resources, by URI and by the name of a reference.
    resources: HashMap<String, Rc<Resource<'a>>>,
    /// The anchors, by resource and name.
    anchors: HashMap<(*const u8, String), &'a str>,
    /// The objects and arrays that pointers have passed.
    members: HashMap<*const u8, Members<'a>>,
    /// The `$ref`s that have no target yet.
    pending: Vec<(NodeId, Cow<'a, str>, Rc<Resource<'a>>)>,
}

pub(super) fn parse(text: &str, references: &[Reference], purpose: Purpose) -> Result<Graph, InvalidSchema> {
    let mut parser = Parser {
        graph: Graph::default(),
        purpose,
        ids: HashMap::new(),
        resources: HashMap::new(),
        anchors: HashMap::new(),
        members: HashMap::new(),
        pending: Vec::new(),
    };
    let root = parser.document(text, ROOT_URI.to_owned(), Draft::V7);
    let root = root.map_err(|error| InvalidSchema(error.to_string()))?;
    if let Purpose::Record(strictness) = &mut parser.purpose {
        *strictness = Strictness::Stored;
    }
    for Reference { name, text } in references {
        let path = name.split_once('#').map_or(name.as_str(), |(path, _)| path);
        let resource = parser.document(text, join(&root.uri, path), root.draft);
        let resource =
            resource.map_err(|error| InvalidSchema(format!("in the reference {:?}: {error}", shorten(name))))?;
        parser.resources.insert(path.to_owned(), resource);
    }
    parser.link_all()?;
    Ok(parser.graph)
}

impl<'a> Parser<'a> {
    fn document(&mut self, text: &'a str, uri: String, draft: Draft) -> Result<Rc<Resource<'a>>, Mismatch> {
        let text =
            json::check(text.as_bytes()).map_err(|error| Mismatch::new(format!("the schema is not JSON: {error}")))?;
        let members = json::members(text).collect_tree();
        let draft = if self.purpose == Purpose::Config { Draft::V2020 } else { draft_of(&members, draft) };
        let outer = Rc::new(Resource { text, uri, draft });
        let resource = self.enter(text, &members, &outer)?;
        self.resources.entry(outer.uri.clone()).or_insert_with(|| resource.clone());
        self.node(text, &outer, 1)?;
        Ok(resource)
    }

    /// Notes the `$id` and the anchors of a schema, and returns the resource of its keywords.
    fn enter(
        &mut self,
        text: &'a str,
        members: &Members<'a>,
        outer: &Rc<Resource<'a>>,
    ) -> Result<Rc<Resource<'a>>, Mismatch> {
        let is_inner = text.len() < outer.text.len();
        let draft = if is_inner { draft_of(members, outer.draft) } else { outer.draft };
        let id = text_of(members, draft.id_keyword()).or_else(|| text_of(members, "$id")).unwrap_or_default();
        let (path, fragment) = id.split_once('#').unwrap_or((&id, ""));
        let mut resource = outer.clone();
        // Up to draft 7, a `$ref` hides the keywords beside it.
        let is_hidden = draft <= Draft::V7 && members.contains_key("$ref") && is_inner;
        if !path.is_empty() && !is_hidden {
            resource = Rc::new(Resource { text, uri: join(&outer.uri, path), draft });
            self.resources.entry(resource.uri.clone()).or_insert_with(|| resource.clone());
        }
        if resource.uri.len() > ID_BYTES_MAX {
            return Err(Mismatch::new(format!("the $id or the name is too long: shorten it to {ID_BYTES_MAX} bytes")));
        }
        let anchors = [Some(fragment.into()), text_of(members, "$anchor"), text_of(members, "$dynamicAnchor")];
        for name in anchors.into_iter().flatten().filter(|name| !name.is_empty()) {
            self.anchors.insert((resource.text.as_ptr(), name.into_owned()), text);
        }
        Ok(resource)
    }

    fn node(&mut self, text: &'a str, outer: &Rc<Resource<'a>>, depth: usize) -> Result<NodeId, Mismatch> {
        if let Some(id) = self.ids.get(&text.as_ptr()) {
            return Ok(*id);
        }
        if !text.starts_with(['{', 't', 'f']) {
            return Err(Mismatch::expected("a schema, which is an object, true or false", text));
        }
        if depth > SCHEMA_DEPTH_MAX && self.purpose != Purpose::Config {
            return Err(Mismatch::new(schema_too_deep()));
        }
        let id = self.add(Node::default())?;
        self.ids.insert(text.as_ptr(), id);
        let mut members: Members<'a> = json::members(text).collect_tree();
        let resource = self.enter(text, &members, outer)?;
        let mut node = Node { types: if text == "false" { 0 } else { ANY }, ..Node::default() };
        let has_only_ref = resource.draft <= Draft::V7 && members.contains_key("$ref");
        if let Some(target) = members.get("$ref") {
            let target = json::string(target).ok_or_else(|| Mismatch::expected("a string", target).within("$ref"))?;
            self.pending.push((id, target, resource.clone()));
        }
        // A check begins in the root, so no other resource can replace an anchor of the root.
        if self.purpose == Purpose::Config
            && self.ids.get(&resource.text.as_ptr()) == Some(&ROOT)
            && let Some(target) = text_of(&members, "$dynamicRef").filter(|target| target.starts_with('#'))
        {
            members.remove("$dynamicRef");
            self.pending.push((id, target, resource.clone()));
        }
        node.unchecked = first_of(&members, ["$dynamicRef", "$recursiveRef"]);
        node.unevaluated = first_of(&members, ["unevaluatedProperties", "unevaluatedItems"]);
        if resource.draft < Draft::V2019 {
            node.unchecked = node.unevaluated.take().or(node.unchecked);
        }
        if !has_only_ref {
            read_type(&mut node, &members).map_err(|error| error.within("type"))?;
        }
        modernize(&mut members, resource.draft);
        for (name, value) in in_text_order(members) {
            self.graph.ignored.extend(why_ignored(&name, value, resource.draft, has_only_ref));
            let Some((keyword, form)) = find_keyword(&name, value, resource.draft) else { continue };
            if !has_only_ref || form == Form::Note || matches!(keyword, "definitions" | "$defs") {
                self.keyword(&mut node, (keyword, form), value, &resource, depth)
                    .map_err(|error| error.within(name))?;
            }
        }
        node.types &= node.values().map_or(ANY, |values| values.iter().fold(0, |types, value| types | type_of(value)));
        ordered::sort_by(&mut node.children, |one, other| (one.keyword, &one.name).cmp(&(other.keyword, &other.name)));
        ordered::sort_by_key(&mut node.rules, |(keyword, _)| *keyword);
        self.graph.nodes[id] = node;
        Ok(id)
    }

    fn keyword(
        &mut self,
        node: &mut Node,
        (keyword, form): (&'static str, Form),
        text: &'a str,
        resource: &Rc<Resource<'a>>,
        depth: usize,
    ) -> Result<(), Mismatch> {
        match form {
            Form::Schema => node.children.push(unnamed(keyword, self.node(text, resource, depth + 1)?)),
            Form::Schemas => {
                let mut children = Vec::new();
                for (index, element) in json::elements(text).enumerate() {
                    let id = self.node(element, resource, depth + 1).map_err(|error| error.within(index))?;
                    children.push(unnamed(keyword, id));
                }
                if !text.starts_with('[') || children.is_empty() && keyword != "prefixItems" {
                    return Err(Mismatch::new("expected an array with at least one schema"));
                }
                if matches!(keyword, "anyOf" | "oneOf") {
                    children = vec![unnamed("allOf", self.add(Node { types: ANY, children, ..Node::default() })?)];
                }
                node.children.extend(children);
            }
            // It is no keyword there, so it may have anything. Its schemas can have anchors.
            Form::NamedSchemas if keyword == "$defs" && resource.draft <= Draft::V7 => {
                for (name, value) in in_text_order(json::members(text).collect_tree()) {
                    if value.starts_with(['{', 't', 'f']) {
                        self.node(value, resource, depth + 1).map_err(|error| error.within(name))?;
                    }
                }
            }
            Form::NamedSchemas if !text.starts_with('{') => return Err(Mismatch::expected("an object", text)),
            Form::NamedSchemas => {
                for (name, value) in in_text_order(json::members(text).collect_tree()) {
                    self.named(node, keyword, &name, value, resource, depth).map_err(|error| error.within(name))?;
                }
            }
            Form::Note => {
                let note = self.value(form, if text.len() > NOTE_BYTES_MAX { "null" } else { text })?;
                // Later drafts do not check formats, and these formats are theirs.
                let is_checked = resource.draft <= Draft::V7 && note != "uuid" && note != "duration";
                if keyword == "format" && note.is_string() && is_checked {
                    node.rules.push((keyword, note.clone()));
                }
                node.notes.push((keyword, note));
            }
            _ => {
                let rule = self.value(form, text)?;
                if keyword == "pattern" {
                    self.check_pattern(rule.as_str().unwrap_or_default())?;
                }
                node.rules.push((keyword, rule));
            }
        }
        Ok(())
    }

    /// Reads one member of a keyword that has an object.
    fn named(
        &mut self,
        node: &mut Node,
        keyword: &'static str,
        name: &str,
        text: &'a str,
        resource: &Rc<Resource<'a>>,
        depth: usize,
    ) -> Result<(), Mismatch> {
        if keyword == "dependentRequired" || keyword == "dependencies" && text.starts_with('[') {
            if node.rule("dependentRequired").is_none() {
                node.rules.push(("dependentRequired", Value::Null));
            }
            let (_, all) = node.rules.iter_mut().find(|(own, _)| *own == "dependentRequired").expect("it was added");
            all[name] = self.value(Form::Names, text)?;
            return Ok(());
        }
        if keyword == "patternProperties" {
            self.check_pattern(name)?;
        }
        let id = self.node(text, resource, depth + 1)?;
        if !matches!(keyword, "definitions" | "$defs") {
            let keyword = if keyword == "dependencies" { "dependentSchemas" } else { keyword };
            self.graph.size_bytes += name.len();
            node.children.push(Child { keyword, name: name.to_owned(), id });
        }
        Ok(())
    }

    fn value(&mut self, form: Form, text: &str) -> Result<Value, Mismatch> {
        self.count_bytes(size_of::<Value>() + 8 * text.len())?;
        let mut value = value::read(text);
        let (is_valid, expectation) = match form {
            Form::Count => (value.is_u64(), "an integer of 0 or more"),
            Form::Number => (value.is_number(), "a number"),
            Form::Factor => (value.as_f64() > Some(0.0), "a number above 0"),
            Form::Boolean => (value.is_boolean(), "true or false"),
            Form::Text => (value.is_string(), "a string"),
            Form::Names => (value.as_array().is_some_and(|all| all.iter().all(Value::is_string)), "an array of names"),
            Form::Values => (value.is_array(), "an array"),
            _ => (true, ""),
        };
        if let (Form::Names, Value::Array(names)) = (form, &mut value) {
            ordered::sort_by(names, |one, other| one.as_str().cmp(&other.as_str()));
            names.dedup();
        }
        if is_valid {
            Ok(value)
        } else {
            Err(Mismatch::new(format!("expected {expectation}, found {}", shorten(text))))
        }
    }

    /// Other registries also hold patterns in the dialect of Java.
    fn check_pattern(&self, pattern: &str) -> Result<(), Mismatch> {
        cancellation_point_now();
        if self.purpose != Purpose::Record(Strictness::New) || pattern::is_valid(pattern) {
            return Ok(());
        }
        Err(Mismatch::expected("a regular expression as in JavaScript", &format!("{:?}", shorten(pattern))))
    }

    fn add(&mut self, node: Node) -> Result<NodeId, Mismatch> {
        cancellation_point();
        self.count_bytes(size_of::<Node>() + size_of::<Child>())?;
        self.graph.nodes.push(node);
        Ok(self.graph.nodes.len() - 1)
    }

    fn count_bytes(&mut self, bytes: usize) -> Result<(), Mismatch> {
        self.graph.size_bytes += bytes;
        if self.graph.size_bytes > COMPILED_SCHEMAS_BYTES_MAX {
            return Err(Mismatch::new("the schema and its references need too much memory: shorten them"));
        }
        Ok(())
    }

    fn link_all(&mut self) -> Result<(), InvalidSchema> {
        let mut errors = HashMap::new();
        while let Some((id, target, resource)) = self.pending.pop() {
            let Err(error) = self.link(id, &target, resource) else { continue };
            let error = InvalidSchema(format!("in the $ref {:?}: {error}", shorten(&target)));
            if self.purpose != Purpose::Config {
                return Err(error);
            }
            errors.insert(id, error);
        }
        self.graph.used().iter().find_map(|id| errors.remove(id)).map_or(Ok(()), Err)
    }

    /// Finds the target of a node's `$ref`.
    fn link(&mut self, id: NodeId, target: &str, mut resource: Rc<Resource<'a>>) -> Result<(), Mismatch> {
        let (path, fragment) = target.split_once('#').unwrap_or((target, ""));
        if !path.is_empty() {
            match self.resources.get(&join(&resource.uri, path)).or_else(|| self.resources.get(path)) {
                Some(other) => resource = other.clone(),
                None if self.is_of_a_draft(path) => {
                    self.graph.nodes[id].unchecked = Some("a $ref to the schema of a draft");
                    return Ok(());
                }
                None if self.purpose == Purpose::Config => {
                    return Err(Mismatch::new("the broker fetches no other document: copy that schema into $defs"));
                }
                None => {
                    return Err(Mismatch::new(
                        "no reference has this name: register that schema, and add it to references",
                    ));
                }
            }
        }
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let text = match fragment.strip_prefix('/') {
            Some(pointer) => pointer.split('/').try_fold(resource.text, |text, name| self.member(text, name)),
            None if fragment.is_empty() => Some(resource.text),
            None => self.anchors.get(&(resource.text.as_ptr(), fragment.into_owned())).copied(),
        };
        let text = text.ok_or_else(|| Mismatch::new("the schema has no such part: correct the text after #"))?;
        let child = unnamed("$ref", self.node(text, &resource, 1)?);
        self.graph.nodes[id].children.insert(0, child);
        Ok(())
    }

    /// Whether a URI names the schema of a draft. The schema of a config may also name a part of it, such as
    /// `meta/core`.
    fn is_of_a_draft(&self, uri: &str) -> bool {
        match uri.split_once("/meta/") {
            Some((draft, _)) if self.purpose == Purpose::Config => Draft::named(&format!("{draft}/schema")).is_some(),
            _ => Draft::named(uri).is_some(),
        }
    }

    fn member(&mut self, text: &'a str, escaped_name: &str) -> Option<&'a str> {
        let members = self.members.entry(text.as_ptr()).or_insert_with(|| {
            let elements = json::elements(text).enumerate().map(|(index, element)| (index.to_string().into(), element));
            json::members(text).chain(elements).collect_tree()
        });
        members.get(&*escaped_name.replace("~1", "/").replace("~0", "~")).copied()
    }
}

/// The keyword of draft 2020-12 for a member of a schema, and its form.
fn find_keyword(name: &str, value: &str, draft: Draft) -> Option<(&'static str, Form)> {
    match name {
        "items" if draft < Draft::V2020 && value.starts_with('[') => Some(("prefixItems", Form::Schemas)),
        "additionalItems" => Some(("items", Form::Schema)),
        _ => KEYWORDS.iter().filter(|(first, ..)| *first <= draft).find_map(|(_, form, keywords)| {
            keywords.iter().find(|keyword| **keyword == name).map(|keyword| (*keyword, *form))
        }),
    }
}

/// The warning for a member of a schema that has no effect.
fn why_ignored(name: &str, value: &str, draft: Draft, has_only_ref: bool) -> Option<String> {
    match KEYWORDS.iter().find(|(.., keywords)| keywords.contains(&name)) {
        _ if name == "format" => format_warning(value, draft),
        Some((first, ..)) if *first > draft => Some(later_keyword_warning(name, *first, draft)),
        Some((_, Form::Note, _)) => None,
        None if name != "type" => None,
        _ => (has_only_ref && !matches!(name, "definitions" | "$defs")).then(|| beside_ref_warning(name)),
    }
}

/// Resolves the keywords of older drafts whose meaning depends on another keyword.
fn modernize(members: &mut Members<'_>, draft: Draft) {
    if !members.get("items").is_some_and(|items| items.starts_with('[')) {
        members.remove("additionalItems");
    }
    for (flag, limit) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
        if draft == Draft::V4
            && matches!(members.get(flag), Some(&("true" | "false")))
            && members.remove(flag) == Some("true")
            && let Some(limit) = members.remove(limit)
        {
            members.insert(flag.into(), limit);
        }
    }
}

fn read_type(node: &mut Node, members: &Members<'_>) -> Result<(), Mismatch> {
    let Some(&text) = members.get("type") else { return Ok(()) };
    let mut names: Vec<_> = json::elements(text).collect();
    if names.is_empty() {
        names.push(text);
    }
    node.types = 0;
    for name in names {
        let unquoted = json::string(name);
        let found = TYPE_NAMES.iter().find(|(known, _)| unquoted.as_deref() == Some(known));
        node.types |=
            found.ok_or_else(|| Mismatch::expected("null, boolean, integer, number, string, array or object", name))?.1;
    }
    Ok(())
}

fn draft_of(members: &Members<'_>, default: Draft) -> Draft {
    text_of(members, "$schema").and_then(|uri| Draft::named(&uri)).unwrap_or(default)
}

fn first_of(members: &Members<'_>, keywords: [&'static str; 2]) -> Option<&'static str> {
    keywords.into_iter().find(|keyword| members.contains_key(*keyword))
}

fn text_of<'a>(members: &Members<'a>, keyword: &str) -> Option<Cow<'a, str>> {
    json::string(members.get(keyword)?)
}

fn in_text_order(members: Members<'_>) -> Vec<(Cow<'_, str>, &str)> {
    let mut members: Vec<_> = members.into_iter().collect();
    ordered::sort_by_key(&mut members, |(_, value)| value.as_ptr());
    members
}

/// The URI that a relative one names. A name that is no URI stays as it is.
fn join(base: &str, relative: &str) -> String {
    let root = Uri::parse(ROOT_URI).expect("it is valid").to_owned();
    let joined = [base, relative].into_iter().try_fold(root, |outer, inner| {
        Some(UriRef::parse(inner).ok()?.resolve_against(&outer.strip_fragment()).ok()?.normalize())
    });
    joined.as_ref().map_or(relative, |uri| uri.as_str()).trim_end_matches('#').to_owned()
}

fn unnamed(keyword: &'static str, id: NodeId) -> Child {
    Child { keyword, name: String::new(), id }
}
