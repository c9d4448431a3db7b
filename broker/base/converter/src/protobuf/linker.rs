//! Links a text by the rules of `protoc`, which gives its descriptor with the values of custom options.
//!
//! A schema that does not link may still be valid (`files`), so its errors have no positions.

use std::collections::{BTreeSet, HashMap, HashSet};

use levada_model::cancellation_point_now;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};

use super::limits::{self, Counts};
use super::source::{self, OWN_NAME, Source};
use crate::error::InvalidSchema;
use crate::types::Reference;

struct Linker<'a> {
    references: &'a [Reference],
    pool: DescriptorPool,
    /// What importing each file makes visible: itself and its public imports. `None` while its imports are being added.
    exports: HashMap<String, Option<BTreeSet<String>>>,
    counts: Counts,
}

/// The definitions of all files, and the text's `FileDescriptorProto` with custom options.
pub(super) fn link(text: &str, references: &[Reference]) -> Result<(DescriptorPool, DynamicMessage), InvalidSchema> {
    let mut linker =
        Linker { references, pool: DescriptorPool::new(), exports: HashMap::new(), counts: Counts::default() };
    let parsed = linker.parse(OWN_NAME, text)?;
    let imports = parsed.dependency.iter().cloned().map(Value::String).collect();
    let public = parsed.public_dependency.iter().copied().map(Value::I32).collect();
    linker.add(parsed)?;
    let file = linker.pool.get_file_by_name(OWN_NAME).expect("it was added");
    let mut descriptor = read_descriptor(&file.encode_to_vec(), &linker.pool)?;
    descriptor.set_field_by_name("dependency", Value::List(imports));
    descriptor.set_field_by_name("public_dependency", Value::List(public));
    Ok((linker.pool, descriptor))
}

/// Decodes a `FileDescriptorProto`, with the custom options that the pool defines. The library limits the depth.
pub(super) fn read_descriptor(bytes: &[u8], pool: &DescriptorPool) -> Result<DynamicMessage, InvalidSchema> {
    const FILE: &str = "google/protobuf/descriptor.proto";
    let file = pool.get_file_by_name(FILE).or_else(|| DescriptorPool::global().get_file_by_name(FILE));
    let message = file.and_then(|file| file.parent_pool().get_message_by_name("google.protobuf.FileDescriptorProto"));
    DynamicMessage::decode(message.expect("it is built in"), bytes).map_err(|error| {
        let detail = format!("expected the text of a .proto file, or its descriptor in base64: {error}");
        source::invalid(OWN_NAME, None, detail)
    })
}

impl Linker<'_> {
    fn parse(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto, InvalidSchema> {
        cancellation_point_now();
        source::check(name, text, &mut self.counts)?;
        let file = source::parse(name, text, &HashSet::new(), &mut self.counts)?;
        if limits::has_overlaps(&file.message_type, &file.enum_type) {
            return Err(source::invalid(name, None, "two ranges of numbers overlap"));
        }
        Ok(file)
    }

    /// Adds a file after its imports.
    fn add(&mut self, mut file: FileDescriptorProto) -> Result<(), InvalidSchema> {
        let name = file.name().to_owned();
        // The library would search all positions for each option and for each error.
        file.source_code_info = None;
        // It also follows public imports wrongly, and can take exponential time for them. So it gets them as direct
        // imports.
        let public = std::mem::take(&mut file.public_dependency);
        let mut exported = BTreeSet::new();
        exported.insert(name.clone());
        let mut visible = BTreeSet::new();
        self.exports.insert(name.clone(), None);
        for (index, import) in (0..).zip(&file.dependency) {
            if file.dependency[..index as usize].contains(import) {
                return Err(source::invalid(&name, None, "an import is there twice"));
            }
            let names = self.import(import)?;
            visible.extend(names.iter().cloned());
            if public.contains(&index) {
                exported.extend(names.iter().cloned());
            }
        }
        visible.retain(|name| !file.dependency.contains(name));
        file.dependency.extend(visible);
        self.pool.add_file_descriptor_proto(file).map_err(|error| source::invalid(&name, None, error))?;
        self.exports.insert(name, Some(exported));
        Ok(())
    }

    /// What an import makes visible. Each file is added once, which bounds the recursion.
    fn import(&mut self, name: &str) -> Result<&BTreeSet<String>, InvalidSchema> {
        if !self.exports.contains_key(name) {
            let file = match source::find(name, self.references) {
                Some(Source::Descriptor(descriptor)) => *descriptor,
                Some(Source::Text(text)) if name.len() <= limits::NAME_BYTES_MAX => self.parse(name, &text)?,
                _ => return Err(source::invalid(name, None, "it is missing, or its name is too long")),
            };
            self.add(file)?;
        }
        self.exports[name].as_ref().ok_or_else(|| source::invalid(name, None, "it imports itself"))
    }
}
