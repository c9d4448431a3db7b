//! Finds the author's line for a panic inside a Rust crate.
//!
//! The debug information of a module is untrusted and slow to read, so only the compiler's process reads it. That
//! process makes the lines of a function's calls its name, as in `\n17 src/lib.rs:30`, where 17 is the offset of a
//! call. The names are stored with the compiled code, and come with each trap.

use std::collections::HashMap;
use std::fmt::Write as _;

use addr2line::Context;
use addr2line::gimli::{self, Dwarf, EndianSlice, LittleEndian};
use wasm_encoder::{Module, NameMap, NameSection, RawSection};
use wasmparser::{FunctionBody, Operator, Parser, Payload, TypeRef};
use wasmtime::FrameInfo;

/// Parts of the paths of Rust's own library, of the crates that cargo fetches, and of the SDK.
const LIBRARIES: [&str; 6] =
    ["/rustc/", "/rust/deps/", "/rustlib/", "/registry/src/", "/git/checkouts/", "levada/sdk/"];

type DebugInfo<'a> = Context<EndianSlice<'a, LittleEndian>>;

/// The name of a frame's function.
pub(crate) fn function_of(frame: &FrameInfo) -> Option<&str> {
    frame.func_name()?.lines().next().filter(|name| !name.is_empty())
}

/// The author's file and line at which a frame calls the next one.
pub(crate) fn line_of(frame: &FrameInfo) -> Option<&str> {
    let offset = format!("{} ", frame.func_offset()?);
    frame.func_name()?.lines().skip(1).find_map(|line| line.strip_prefix(&offset))
}

/// A core module with lines in its names, and without its debug information. None if it has no lines of an author in
/// Rust.
pub(crate) fn with_lines_in_names(wasm: &[u8]) -> Option<Vec<u8>> {
    let mut module = Module::new();
    let mut debug_sections = HashMap::new();
    let mut bodies = Vec::new();
    let mut code_start = 0;
    let mut imported = 0;
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.ok()?;
        let section = payload.as_section();
        match payload {
            Payload::CustomSection(custom) if custom.name() == "name" || custom.name().starts_with(".debug_") => {
                debug_sections.insert(custom.name(), custom.data());
                continue;
            }
            Payload::ImportSection(imports) => {
                imported =
                    imports.into_imports().flatten().filter(|import| matches!(import.ty, TypeRef::Func(_))).count();
            }
            Payload::CodeSectionStart { unchecked_range, .. } => code_start = unchecked_range.start,
            Payload::CodeSectionEntry(body) => bodies.push(body),
            _ => (),
        }
        if let Some((id, range)) = section {
            let range = usize::try_from(range.start).ok()?..usize::try_from(range.end).ok()?;
            module.section(&RawSection { id, data: wasm.get(range)? });
        }
    }
    debug_sections.get(".debug_line")?;
    let dwarf = Dwarf::load(|id| {
        Ok::<_, gimli::Error>(EndianSlice::new(
            debug_sections.get(id.name()).copied().unwrap_or_default(),
            LittleEndian,
        ))
    });
    let info = Context::from_dwarf(dwarf.ok()?).ok()?;
    let mut functions = NameMap::new();
    for (index, body) in (0..).skip(imported).zip(&bodies) {
        let lines = lines_of_calls(&info, body, code_start)?;
        if !lines.is_empty() {
            functions.append(index, &lines);
        }
    }
    let mut names = NameSection::new();
    names.functions(&functions);
    module.section(&names);
    (!functions.is_empty()).then(|| module.finish())
}

fn lines_of_calls(info: &DebugInfo<'_>, body: &FunctionBody<'_>, code_start: u64) -> Option<String> {
    let mut lines = String::new();
    for operator in body.get_operators_reader().ok()?.into_iter_with_offsets() {
        if let (Operator::Call { .. } | Operator::CallIndirect { .. }, at) = operator.ok()?
            && let Some(line) = authors_line(info, at - code_start)
        {
            write!(lines, "\n{} {line}", at - body.range().start).ok()?;
        }
    }
    Some(lines)
}

/// The innermost line of the author among the functions that are inlined at an address.
fn authors_line(info: &DebugInfo<'_>, address: u64) -> Option<String> {
    let mut frames = info.find_frames(address).skip_all_loads().ok()?;
    loop {
        let location = frames.next().ok()??.location;
        let Some((path, line)) = location.and_then(|location| location.file.zip(location.line)) else { continue };
        let path = path.replace('\\', "/");
        if path.rsplit('.').next() == Some("rs") && !LIBRARIES.iter().any(|library| path.contains(library)) {
            return Some(format!("{}:{line}", &path[path.rfind("src/").unwrap_or(0)..]));
        }
    }
}
