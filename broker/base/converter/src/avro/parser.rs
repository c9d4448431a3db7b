//! Compiles the JSON of a schema to its types. On the way it changes the JSON to the normal form: names become full
//! names, and what has no meaning is removed.
//!
//! The file is long because it is one recursive parser with a rule for each kind of type.

use std::collections::HashMap;
use std::fmt::Display;

use levada_model::limits::{COMPILED_SCHEMAS_BYTES_MAX, JSON_DEPTH_MAX, SCHEMA_DEPTH_MAX};
use levada_model::{Number, json};

use super::Avro;
use super::document::{Attributes, Json, fingerprint};
use super::encoder::{Encoder, Form};
use super::logical::{self, connect_type, decimal_within, logical_type, primitive};
use super::types::{Enum, Field, Fixed, Name, Record, Type, TypeId, Union};
use crate::error::{InvalidSchema, schema_too_deep, shorten};
use crate::names::{check_name, split_name};
use crate::schema::WARNINGS_MAX;
use crate::types::{Reference, Strictness};

/// Roughly the memory of a type, a field or a symbol, without its name.
const ITEM_BYTES: usize = 100;

type Parsed<T> = Result<T, InvalidSchema>;

#[derive(Default)]
struct Parser {
    /// The schema so far.
    schema: Avro,
    /// The named types, by their full names.
    named: HashMap<String, TypeId>,
    /// The fingerprint of each complete definition, by its full name.
    definitions: HashMap<String, u64>,
    /// The names that are used and not defined yet. Each has a slot in the table, and an error in case that it stays
    /// undefined.
    awaited: HashMap<String, (TypeId, InvalidSchema)>,
    /// The first type of the text that is being read.
    first_own: TypeId,
    strictness: Strictness,
    /// What is being read, for errors: such as `field id of record shop.Order`.
    location: String,
}

/// Where a type stands in its text.
#[derive(Clone, Copy)]
struct Scope<'a> {
    namespace: &'a str,
    /// The number of enclosing records, arrays and maps.
    depth: usize,
}

pub(crate) fn parse(text: &str, references: &[Reference], strictness: Strictness) -> Parsed<Avro> {
    let mut parser = Parser { strictness: Strictness::Stored, ..Parser::default() };
    for Reference { name, text } in references {
        let (_, document) = parser
            .read_text(text)
            .map_err(|error| InvalidSchema(format!("in the reference {}: {error}", shorten(name))))?;
        let form = document.to_text();
        parser.schema.size_bytes += form.len();
        parser.schema.reference_forms.push(form);
    }
    parser.strictness = strictness;
    parser.schema.warnings.clear();
    let (root, document) = parser.read_text(text)?;
    parser.check_defaults()?;
    let normal_form = document.to_text().into_bytes();
    parser.schema.size_bytes += normal_form.len();
    Ok(Avro { root, normal_form, ..parser.schema })
}

impl Parser {
    fn read_text(&mut self, text: &str) -> Parsed<(TypeId, Json)> {
        self.first_own = self.schema.types.len();
        let mut document = Json::parse(text).map_err(InvalidSchema)?;
        let root = self.read_type(&mut document, Scope { namespace: "", depth: 0 })?;
        if let Some((_, error)) = self.awaited.values().min_by_key(|(id, _)| *id) {
            return Err(error.clone());
        }
        // Only now is the kind of each branch known.
        for id in self.first_own..self.schema.types.len() {
            let Type::Union(union) = &self.schema.types[id] else { continue };
            let mut candidates = Union::default().candidates;
            for (index, branch) in union.branches.iter().enumerate() {
                self.schema.types[*branch].json_kinds().iter().for_each(|kind| candidates[*kind as usize].push(index));
            }
            if let Type::Union(union) = &mut self.schema.types[id] {
                union.candidates = candidates;
            }
        }
        Ok((root, document))
    }

    fn read_type(&mut self, json: &mut Json, scope: Scope<'_>) -> Parsed<TypeId> {
        let attributes = match json {
            Json::String(name) => return self.read_use(name, &Attributes::new(), scope),
            Json::Array(branches) => return self.read_union(branches, scope),
            Json::Object(attributes) => attributes,
            Json::Literal(_) => {
                let detail = format!("{} is not a type: write the name of a type in quotes", json.echo());
                return Err(self.error(detail));
            }
        };
        remove_empty(attributes);
        let mut keyword = self.string(attributes, "type")?.to_owned();
        let inner = Scope { depth: scope.depth + 1, ..scope };
        let id = match keyword.as_str() {
            "array" | "map" | "record" | "error" if inner.depth > SCHEMA_DEPTH_MAX => {
                Err(self.error(schema_too_deep()))
            }
            "array" => self.read_part(attributes, "items", inner).and_then(|items| self.add(Type::Array(items))),
            "map" => self.read_part(attributes, "values", inner).and_then(|values| self.add(Type::Map(values))),
            "record" | "error" | "enum" | "fixed" => self.read_definition(&keyword, attributes, inner),
            _ => self.read_use(&mut keyword, attributes, scope),
        }?;
        if let Some(cause) = logical::why_ignored(&keyword, attributes) {
            self.warn(cause);
        }
        self.schema.connect_types.extend(connect_type(attributes).map(|found| (id, found)));
        if attributes.len() == 1 {
            *json = Json::String(keyword);
        } else {
            attributes.insert("type".to_owned(), Json::String(keyword));
        }
        Ok(id)
    }

    /// Reads the type in an attribute.
    fn read_part(&mut self, attributes: &mut Attributes, key: &str, scope: Scope<'_>) -> Parsed<TypeId> {
        match attributes.get_mut(key) {
            Some(json) => self.read_type(json, scope),
            None => Err(self.wrong_attribute(attributes, key, "a type")),
        }
    }

    /// Reads a primitive type, or the name of a type. As in Java, its definition may come later.
    fn read_use(&mut self, name: &mut String, attributes: &Attributes, scope: Scope<'_>) -> Parsed<TypeId> {
        if let Some(primitive) = primitive(name, attributes) {
            return self.add(primitive);
        }
        let full = self.full_name(name, scope.namespace)?;
        // As in Java, a short name also finds a type without a namespace.
        if let Some((found, id)) = self.named.get_key_value(&full).or_else(|| self.named.get_key_value(name)) {
            name.clone_from(found);
            return Ok(*id);
        }
        if let Some((id, _)) = self.awaited.get(&full) {
            *name = full;
            return Ok(*id);
        }
        if matches!(name.as_str(), "array" | "map" | "record" | "enum" | "fixed") {
            let remedy = format!(r#"write an object with its attributes, {{"type": {name:?}, …}}"#);
            return Err(self.error(format!("{name:?} alone is not a type: {remedy}")));
        }
        let error = self.error(format!(
            "unknown type {:?}: define it, add a reference to its schema, or use null, boolean, int, long, float, double, bytes or \
             string",
            shorten(name)
        ));
        self.count(error.0.len())?;
        let id = self.add_unfinished(&full)?;
        self.awaited.insert(full.clone(), (id, error));
        *name = full;
        Ok(id)
    }

    fn read_union(&mut self, branches: &mut [Json], scope: Scope<'_>) -> Parsed<TypeId> {
        let mut union = Union::default();
        for (index, json) in branches.iter_mut().enumerate() {
            if matches!(json, Json::Array(_)) {
                return Err(self.error("a union has a union as a branch: list all branches in one union"));
            }
            let id = self.read_type(json, scope)?;
            let branch = &self.schema.types[id];
            if union.indexes.insert(branch.label().to_owned(), index).is_some() {
                return Err(self.error(format!("a union has two branches of the type {branch}: remove one")));
            }
            union.branches.push(id);
        }
        self.count(size_of::<Union>())?;
        self.add(Type::Union(Box::new(union)))
    }

    /// Reads a record, an enum or a fixed type.
    fn read_definition(&mut self, keyword: &str, attributes: &mut Attributes, scope: Scope<'_>) -> Parsed<TypeId> {
        let name = self.read_name(attributes, scope.namespace)?;
        let full = name.full.clone();
        let outer_location = std::mem::replace(&mut self.location, format!("{keyword} {}", shorten(&full)));
        // The fields of a record can use it, so it has a slot in the table before it has fields.
        let id = match self.awaited.remove(&full) {
            Some((id, _)) => id,
            None => self.add_unfinished(&full)?,
        };
        let earlier = self.named.insert(full.clone(), id);
        let earlier_fingerprint = self.definitions.remove(&full);
        self.schema.types[id] = match keyword {
            "enum" => self.read_enum(name, attributes)?,
            "fixed" => self.read_fixed(name, attributes)?,
            _ => self.read_record(name, attributes, Scope { namespace: split_name(&full).0, ..scope })?,
        };
        let fingerprint = fingerprint(attributes);
        // Several referenced schemas may each have their own copy of a type.
        let is_repeated = earlier.is_some_and(|earlier| earlier >= self.first_own);
        if (is_repeated || earlier.is_some() && self.strictness == Strictness::New)
            && earlier_fingerprint != Some(fingerprint)
        {
            self.location = format!("{keyword} {}", shorten(&full));
            return Err(self.error(
                "the name is defined twice, in different ways: write only the name where the type is used again",
            ));
        }
        self.definitions.insert(full, fingerprint);
        self.location = outer_location;
        Ok(id)
    }

    fn read_name(&mut self, attributes: &mut Attributes, outer: &str) -> Parsed<Name> {
        let namespace =
            if attributes.contains_key("namespace") { self.string(attributes, "namespace")? } else { outer };
        let full = self.full_name(self.string(attributes, "name")?, namespace)?;
        let (namespace, short) = split_name(&full);
        self.check_name(short)?;
        // Java checks a namespace only from Avro 1.12.1 on. The types within a record have its warning.
        if namespace != outer
            && !namespace.is_empty()
            && let Err(cause) = namespace.split('.').try_for_each(|part| check_name("Avro", part))
        {
            self.warn(format!(
                "some libraries, such as Java's Avro 1.12.1, reject the namespace {:?}: {cause}",
                shorten(namespace)
            ));
        }
        if primitive(&full, &Attributes::new()).is_some() {
            return Err(self.error(format!("{full} is the name of a primitive type: choose another name")));
        }
        let aliases = self.read_aliases(attributes, Some(split_name(&full).0))?;
        attributes.remove("namespace");
        attributes.insert("name".to_owned(), Json::String(full.clone()));
        Ok(Name { full, aliases: aliases.into_iter().collect() })
    }

    /// The aliases of a field have no namespace. Aliases are not checked, because they serve to replace invalid names.
    fn read_aliases(&mut self, attributes: &mut Attributes, namespace: Option<&str>) -> Parsed<Vec<String>> {
        if !attributes.contains_key("aliases") {
            return Ok(Vec::new());
        }
        let mut aliases = self.strings(attributes, "aliases")?;
        if let Some(namespace) = namespace {
            aliases = aliases.iter().map(|alias| self.full_name(alias, namespace)).collect::<Parsed<_>>()?;
        }
        aliases.sort();
        aliases.dedup();
        attributes.insert("aliases".to_owned(), Json::Array(aliases.iter().cloned().map(Json::String).collect()));
        Ok(aliases)
    }

    fn read_enum(&mut self, name: Name, attributes: &Attributes) -> Parsed<Type> {
        let symbols = self.strings(attributes, "symbols")?;
        let mut indexes = HashMap::new();
        for (index, symbol) in symbols.iter().enumerate() {
            self.check_name(symbol)?;
            if indexes.insert(symbol.clone(), index).is_some() {
                return Err(self.error(format!("the symbol {:?} occurs twice: remove one", shorten(symbol))));
            }
        }
        let default = attributes.get("default").filter(|default| !default.is_null());
        let has_default = default.and_then(Json::as_str).is_some_and(|symbol| indexes.contains_key(symbol));
        if default.is_some() && !has_default {
            self.warn("the default is ignored, because it is not one of the symbols");
        }
        Ok(Type::Enum(Box::new(Enum { name, symbols, indexes, has_default })))
    }

    fn read_fixed(&self, name: Name, attributes: &Attributes) -> Parsed<Type> {
        let Some(size) = attributes.get("size").and_then(Json::as_count) else {
            return Err(self.wrong_attribute(attributes, "size", "the number of its bytes"));
        };
        let decimal = decimal_within(attributes, size);
        let is_uuid = size == 16 && logical_type(attributes) == "uuid";
        Ok(Type::Fixed(Box::new(Fixed { name, size: size as usize, decimal, is_uuid })))
    }

    fn read_record(&mut self, name: Name, attributes: &mut Attributes, scope: Scope<'_>) -> Parsed<Type> {
        let Some(Json::Array(fields)) = attributes.get_mut("fields") else {
            return Err(self.wrong_attribute(attributes, "fields", "an array of fields"));
        };
        let mut record = Record { name, ..Record::default() };
        for (index, json) in fields.iter_mut().enumerate() {
            self.location = field_location(&(index + 1).to_string(), &record);
            let Json::Object(attributes) = json else {
                return Err(self.error(r#"expected an object like {"name": "id", "type": "long"}"#));
            };
            let field = self.read_field(attributes, &record, scope)?;
            if record.indexes.insert(field.name.clone(), index).is_some() {
                return Err(self.error("the record has two fields of this name: rename one"));
            }
            record.alias_indexes.extend(field.aliases.iter().map(|alias| (alias.clone(), index)));
            record.fields.push(field);
        }
        Ok(Type::Record(Box::new(record)))
    }

    fn read_field(&mut self, attributes: &mut Attributes, record: &Record, scope: Scope<'_>) -> Parsed<Field> {
        remove_empty(attributes);
        let name = self.string(attributes, "name")?.to_owned();
        self.location = field_location(&name, record);
        self.check_name(&name)?;
        let type_id = self.read_part(attributes, "type", scope)?;
        if let Some(cause) = logical::why_misplaced(attributes) {
            self.warn(cause);
        }
        let aliases = self.read_aliases(attributes, None)?;
        if attributes.contains_key("order") {
            match self.string(attributes, "order")?.to_ascii_lowercase().as_str() {
                "ascending" => attributes.remove("order"),
                order @ ("descending" | "ignore") => attributes.insert("order".into(), Json::String(order.into())),
                _ => return Err(self.wrong_attribute(attributes, "order", "ascending, descending or ignore")),
            };
        }
        let default = attributes.get_mut("default").map(|default| self.read_default(default, type_id)).transpose()?;
        let mut prefix = if record.fields.is_empty() { Vec::new() } else { vec![b','] };
        json::write_string(&name, &mut prefix);
        prefix.push(b':');
        self.count(size_of::<Field>() + 3 * name.len() + default.as_ref().map_or(0, String::len))?;
        Ok(Field { name, prefix, aliases, type_id, default })
    }

    fn read_default(&self, default: &mut Json, type_id: TypeId) -> Parsed<String> {
        // Java takes such a number in quotes too, and prints it without them.
        if let (Type::Float | Type::Double, Some(text)) = (&self.schema.types[type_id], default.as_str())
            && Number::parse(text).is_some_and(Number::is_finite)
        {
            *default = Json::Literal(text.to_owned());
        }
        let text = default.to_text();
        match json::check(text.as_bytes()) {
            Ok(_) => Ok(text),
            Err(_) => Err(self.error(format!("the default has more than {JSON_DEPTH_MAX} levels: nest fewer values"))),
        }
    }

    /// A default is valid if it can be encoded. All defaults share the limits of one value.
    ///
    /// Java takes any string for an enum, `fixed` and `bytes`, so Confluent's registry holds such defaults. They only
    /// get a warning.
    fn check_defaults(&mut self) -> Parsed<()> {
        let mut bytes = Vec::new();
        let mut encoder = Encoder::new(&self.schema.types, Form::Default, &mut bytes);
        for own in &self.schema.types[self.first_own..] {
            let Type::Record(record) = own else { continue };
            for field in &record.fields {
                let Some(default) = &field.default else { continue };
                let first = match &self.schema.types[field.type_id] {
                    Type::Union(union) => union.branches.first().copied().unwrap_or(field.type_id),
                    _ => field.type_id,
                };
                let is_tolerated = default.starts_with('"')
                    && matches!(self.schema.types[first], Type::Enum(_) | Type::Fixed(_) | Type::Bytes(_));
                if (is_tolerated || self.strictness == Strictness::New)
                    && let Err(mismatch) = encoder.value(field.type_id, default, 1)
                {
                    let detail = format!("{}: the default does not fit the type", field_location(&field.name, record));
                    if !is_tolerated {
                        return Err(InvalidSchema(format!("{detail}: {mismatch}")));
                    }
                    if self.schema.warnings.len() < WARNINGS_MAX {
                        self.schema.warnings.push(format!("{detail}, so each record must have the field: {mismatch}"));
                    }
                } else if self.schema.warnings.len() < WARNINGS_MAX
                    && let Some(warning) = logical::misread_default(&self.schema.types, field.type_id, default)
                {
                    self.schema.warnings.push(format!("{}: {warning}", field_location(&field.name, record)));
                }
            }
        }
        Ok(())
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Parsed<String> {
        // Each short name gets a copy of its namespace, which may be long.
        self.count(2 * (namespace.len() + name.len()))?;
        Ok(match name.rsplit_once('.') {
            Some(("", short)) => short.to_owned(),
            None if !namespace.is_empty() => format!("{namespace}.{name}"),
            _ => name.to_owned(),
        })
    }

    fn check_name(&self, name: &str) -> Parsed<()> {
        match self.strictness {
            Strictness::New => check_name("Avro", name).map_err(|detail| self.error(detail)),
            Strictness::Stored => Ok(()),
        }
    }

    fn string<'a>(&self, attributes: &'a Attributes, key: &str) -> Parsed<&'a str> {
        attributes.get(key).and_then(Json::as_str).ok_or_else(|| self.wrong_attribute(attributes, key, "a string"))
    }

    fn strings(&mut self, attributes: &Attributes, key: &str) -> Parsed<Vec<String>> {
        let strings: Option<Vec<_>> = match attributes.get(key) {
            Some(Json::Array(elements)) => elements.iter().map(|json| json.as_str().map(str::to_owned)).collect(),
            _ => None,
        };
        let strings = strings.ok_or_else(|| self.wrong_attribute(attributes, key, "an array of strings"))?;
        strings.iter().try_for_each(|string| self.count(2 * string.len()))?;
        Ok(strings)
    }

    fn add(&mut self, new: Type) -> Parsed<TypeId> {
        self.count(0)?;
        self.schema.types.push(new);
        Ok(self.schema.types.len() - 1)
    }

    /// Adds the slot of a named type whose definition is not read yet.
    fn add_unfinished(&mut self, full: &str) -> Parsed<TypeId> {
        let name = Name { full: full.to_owned(), ..Name::default() };
        self.add(Type::Record(Box::new(Record { name, ..Record::default() })))
    }

    /// Counts the memory of one item that is `bytes` larger than the smallest item.
    fn count(&mut self, bytes: usize) -> Parsed<()> {
        self.schema.size_bytes += ITEM_BYTES + bytes;
        if self.schema.size_bytes <= COMPILED_SCHEMAS_BYTES_MAX {
            return Ok(());
        }
        let remedy = "use fewer types, or shorter namespaces";
        Err(InvalidSchema(format!("the schema needs more than {COMPILED_SCHEMAS_BYTES_MAX} bytes of memory: {remedy}")))
    }

    fn wrong_attribute(&self, attributes: &Attributes, key: &str, expected: &str) -> InvalidSchema {
        self.error(match attributes.get(key) {
            Some(found) => format!("invalid value {} for {key:?}: expected {expected}", found.echo()),
            None => format!("the attribute {key:?} is missing: add it, with {expected}"),
        })
    }

    fn warn(&mut self, detail: impl Display) {
        if self.schema.warnings.len() < WARNINGS_MAX {
            self.schema.warnings.push(self.error(detail).0);
        }
    }

    fn error(&self, detail: impl Display) -> InvalidSchema {
        InvalidSchema(if self.location.is_empty() {
            detail.to_string()
        } else {
            format!("{}: {detail}", self.location)
        })
    }
}

fn field_location(name: &str, record: &Record) -> String {
    format!("field {} of record {}", shorten(name), shorten(&record.name.full))
}

/// Removes the attributes that mean the same as their absence.
fn remove_empty(attributes: &mut Attributes) {
    attributes.retain(|key, value| match (key.as_str(), &*value) {
        ("aliases", Json::Array(aliases)) => !aliases.is_empty(),
        ("aliases" | "doc" | "namespace" | "order", _) => !value.is_null(),
        _ => true,
    });
}
