//! Reads a text and the files that it imports by the rules of Confluent's registry: the text must parse, and each type
//! must have a definition. All other rules of `protoc` affect no record. Imports come only from references and built-in
//! files.
//!
//! Not here: `protoc`'s rules and custom options (`linker`), which the normal form needs.

use std::collections::{BTreeSet, HashMap, HashSet};

use levada_model::cancellation_point_now;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, SourceCodeInfo,
};

use super::limits::Counts;
use super::source::{self, OWN_NAME, Position, Source};
use super::{built_in, edits, options};
use crate::error::{InvalidSchema, shorten};
use crate::names::split_name;
use crate::types::Reference;

/// The numbers of the fields of descriptors, which lead to the position of an error.
const NAME: i32 = 1;
const FILE_IMPORT: i32 = 3;
const FILE_MESSAGE: i32 = 4;
const FILE_ENUM: i32 = 5;
const FILE_SERVICE: i32 = 6;
const FILE_EXTENSION: i32 = 7;
const MESSAGE_FIELD: i32 = 2;
const MESSAGE_NESTED: i32 = 3;
const MESSAGE_ENUM: i32 = 4;
const MESSAGE_EXTENSION: i32 = 6;
const FIELD_NUMBER: i32 = 3;

#[derive(Default)]
struct Loader<'a> {
    references: &'a [Reference],
    /// The files, each after its imports.
    files: Vec<File>,
    /// For each name that was imported, the files that it makes visible: itself and its public imports.
    exports: HashMap<String, BTreeSet<usize>>,
    counts: Counts,
    /// The error for the first import without a file. It matters only if a type is missing.
    lost_import: Option<InvalidSchema>,
}

#[derive(Default)]
struct File {
    descriptor: FileDescriptorProto,
    positions: SourceCodeInfo,
    /// The edited lines, whose columns differ between the user's text and the parser's input.
    edited_lines: HashSet<usize>,
    visible: BTreeSet<usize>,
}

/// What is wrong in a file, and the path to it.
struct Fault(Vec<i32>, String);

/// The kind and the file of each type, by its full name with a leading dot.
type Names = HashMap<String, (Type, usize)>;

/// Gives the types in one file their full names.
struct Resolver<'a> {
    names: &'a Names,
    visible: &'a BTreeSet<usize>,
}

/// The imported files, and last the text's own. They name types by their full names, and have the options `map_entry`
/// and `packed`.
pub(super) fn read(text: &str, references: &[Reference]) -> Result<Vec<FileDescriptorProto>, InvalidSchema> {
    // Confluent finds a type of a built-in file or of a reference also without its import.
    let all = built_in::names().chain(references.iter().map(|reference| reference.name.clone()));
    read_with(text, references, []).or_else(|error| read_with(text, references, all).map_err(|_| error))
}

fn read_with(
    text: &str,
    references: &[Reference],
    unimported: impl IntoIterator<Item = String>,
) -> Result<Vec<FileDescriptorProto>, InvalidSchema> {
    let mut loader = Loader { references, ..Loader::default() };
    let own = loader.parse(OWN_NAME, text)?;
    for name in unimported {
        loader.import(&name)?;
    }
    loader.add(own)?;
    let mut names = Names::new();
    for (index, file) in loader.files.iter().enumerate() {
        let FileDescriptorProto { message_type, enum_type, .. } = &file.descriptor;
        define(&scope_of(&file.descriptor), (FILE_MESSAGE, message_type), (FILE_ENUM, enum_type), index, &mut names)
            .map_err(|fault| file.error(fault))?;
    }
    for file in &mut loader.files {
        if let Err(fault) = (Resolver { names: &names, visible: &file.visible }).file(&mut file.descriptor) {
            let InvalidSchema(error) = file.error(fault);
            let hint = loader.lost_import.map(|lost| format!("; also, {lost}")).unwrap_or_default();
            return Err(InvalidSchema(error + &hint));
        }
    }
    Ok(loader.files.into_iter().map(|file| file.descriptor).collect())
}

/// The full name of a file's package with a leading dot, to which the names of its types are appended.
pub(super) fn scope_of(file: &FileDescriptorProto) -> String {
    if file.package().is_empty() { String::new() } else { format!(".{}", file.package()) }
}

impl Loader<'_> {
    fn parse(&mut self, name: &str, text: &str) -> Result<File, InvalidSchema> {
        cancellation_point_now();
        source::check(name, text, &mut self.counts)?;
        let edited = edits::for_parser(text);
        let lines = (1..).zip(text.lines().zip(edited.lines()));
        let edited_lines = lines.filter(|(_, (old, new))| old != new).map(|(number, _)| number).collect();
        let mut descriptor = source::parse(name, &edited, &edited_lines, &mut self.counts)?;
        let positions = descriptor.source_code_info.take().unwrap_or_default();
        Ok(File { descriptor, positions, edited_lines, visible: BTreeSet::new() })
    }

    /// Adds a file after its imports, and returns what an import of it makes visible.
    fn add(&mut self, mut file: File) -> Result<BTreeSet<usize>, InvalidSchema> {
        let mut exported = BTreeSet::new();
        let public: HashSet<_> = file.descriptor.public_dependency.iter().copied().collect();
        for (index, name) in (0..).zip(&file.descriptor.dependency) {
            let Some(files) = self.import(name)? else {
                if self.lost_import.is_none() {
                    let remedy = "register that file, and add a reference with this name";
                    let detail = format!("the import {:?} is not built in: {remedy}", shorten(name));
                    self.lost_import = Some(file.error(Fault(vec![FILE_IMPORT, index], detail)));
                }
                continue;
            };
            file.visible.extend(files);
            if public.contains(&index) {
                exported.extend(files);
            }
        }
        file.visible.insert(self.files.len());
        exported.insert(self.files.len());
        self.files.push(file);
        Ok(exported)
    }

    /// What an import makes visible; none if no file has this name. Each file is added once, which bounds the
    /// recursion.
    fn import(&mut self, name: &str) -> Result<Option<&BTreeSet<usize>>, InvalidSchema> {
        if !self.exports.contains_key(name) {
            let file = match source::find(name, self.references) {
                Some(Source::Text(text)) => self.parse(name, &text)?,
                Some(Source::Descriptor(descriptor)) => File { descriptor: *descriptor, ..File::default() },
                None => return Ok(None),
            };
            self.exports.insert(name.to_owned(), BTreeSet::new());
            let exported = self.add(file)?;
            self.exports.insert(name.to_owned(), exported);
        }
        Ok(self.exports.get(name))
    }
}

impl File {
    fn error(&self, Fault(path, detail): Fault) -> InvalidSchema {
        let position = Position::of(&self.positions, &path).map(|position| position.before_edits(&self.edited_lines));
        source::invalid(self.descriptor.name(), position, detail)
    }
}

impl Fault {
    fn within(mut self, list: i32, index: i32) -> Self {
        self.0.splice(..0, [list, index]);
        self
    }
}

impl Resolver<'_> {
    fn file(&self, file: &mut FileDescriptorProto) -> Result<(), Fault> {
        let scope = &scope_of(file);
        each(FILE_MESSAGE, &mut file.message_type, |message| self.message(scope, message))?;
        each(FILE_EXTENSION, &mut file.extension, |field| self.field(scope, field))?;
        each(FILE_SERVICE, &mut file.service, |service| {
            let methods = service.method.iter_mut();
            let mut types = methods.flat_map(|method| method.input_type.iter_mut().chain(&mut method.output_type));
            types.try_for_each(|name| self.resolve(scope, name).map(drop))
        })
    }

    fn message(&self, outer: &str, message: &mut DescriptorProto) -> Result<(), Fault> {
        let scope = &format!("{outer}.{}", message.name());
        if let Some(options) = &mut message.options {
            options.map_entry = options.map_entry.or(options::flag(&options.uninterpreted_option, "map_entry"));
        }
        let mut numbers = HashSet::new();
        let mut names = HashSet::new();
        each(MESSAGE_FIELD, &mut message.field, |field| {
            if !numbers.insert(field.number()) {
                let detail = format!("field number '{}' is used twice: give each field its own", field.number());
                return Err(Fault(vec![FIELD_NUMBER], detail));
            }
            if !names.insert(field.name().to_owned()) {
                return Err(defined_twice(&format!("{scope}.{}", field.name())));
            }
            self.field(scope, field)
        })?;
        each(MESSAGE_NESTED, &mut message.nested_type, |nested| self.message(scope, nested))?;
        each(MESSAGE_EXTENSION, &mut message.extension, |field| self.field(scope, field))
    }

    fn field(&self, scope: &str, field: &mut FieldDescriptorProto) -> Result<(), Fault> {
        if let Some(options) = &mut field.options {
            options.packed = options.packed.or(options::flag(&options.uninterpreted_option, "packed"));
        }
        if let Some(extendee) = &mut field.extendee {
            self.resolve(scope, extendee)?;
        }
        if let Some(name) = &mut field.type_name {
            field.r#type.get_or_insert(self.resolve(scope, name)?.into());
        }
        Ok(())
    }

    /// Replaces a name by its full name. The innermost scope wins, and an imported type wins over any other.
    fn resolve(&self, scope: &str, name: &mut String) -> Result<Type, Fault> {
        let innermost = if name.starts_with('.') { "" } else { scope };
        let scopes = std::iter::successors(Some(innermost), |scope| (!scope.is_empty()).then(|| split_name(scope).0));
        let relative = name.trim_start_matches('.');
        let mut found = scopes.filter_map(|scope| self.names.get_key_value(&format!("{scope}.{relative}"))).peekable();
        let first = found.peek().copied();
        let Some((full, (kind, _))) = found.find(|(_, (_, file))| self.visible.contains(file)).or(first) else {
            let detail = format!("name '{}' is not defined: define it, or import its file", shorten(name));
            return Err(Fault(Vec::new(), detail));
        };
        name.clone_from(full);
        Ok(*kind)
    }
}

/// Adds the types that a file or a message defines. Each list has the number of its field.
fn define(
    scope: &str,
    messages: (i32, &[DescriptorProto]),
    enums: (i32, &[EnumDescriptorProto]),
    file: usize,
    names: &mut Names,
) -> Result<(), Fault> {
    each(messages.0, messages.1, |message| {
        let name = format!("{scope}.{}", message.name());
        if names.insert(name.clone(), (Type::Message, file)).is_some() {
            return Err(defined_twice(&name));
        }
        define(&name, (MESSAGE_NESTED, &message.nested_type), (MESSAGE_ENUM, &message.enum_type), file, names)
    })?;
    each(enums.0, enums.1, |symbols| {
        let name = format!("{scope}.{}", symbols.name());
        names.insert(name.clone(), (Type::Enum, file)).map_or(Ok(()), |_| Err(defined_twice(&name)))
    })
}

/// Visits the elements of a list of a descriptor, and adds the element to the path of a fault.
fn each<T>(
    list: i32,
    elements: impl IntoIterator<Item = T>,
    mut visit: impl FnMut(T) -> Result<(), Fault>,
) -> Result<(), Fault> {
    (0..).zip(elements).try_for_each(|(index, element)| visit(element).map_err(|fault| fault.within(list, index)))
}

fn defined_twice(name: &str) -> Fault {
    Fault(vec![NAME], format!("name '{}' is defined twice: rename one", shorten(&name[1..])))
}
