//! The duties that every language of schemas has, for any input. The fuzz target and the ordinary tests share this
//! crate.
//!
//! An input has parts, with a line `---` between them: the language, a schema, and any more. Each further part is tried
//! as JSON, as a payload and as another version. A part that begins with the line `reference` is the referenced schema
//! `other`.

use std::borrow::Cow;

use levada_converter::{
    Input, Message, Mismatch, Numbering, Origin, Reference, Schema, SchemaKey, Shape, SoughtSchema, Strictness, Wanted,
};
use levada_model::limits::DECODED_BYTES_MAX;
use levada_model::{CompatibilityPolicy, SchemaId, SchemaType, json};

/// The separator between two parts of an input.
pub const SEPARATOR: &str = "\n---\n";
/// The maximum length of an explanation, without its pointer. It must not grow with the input.
const DETAIL_BYTES_MAX: usize = 4 << 10;

/// An input with a valid schema.
pub struct Checked {
    pub schema: Schema,
    /// What it has encoded, without the id.
    pub encoded: Vec<Vec<u8>>,
    /// The parts that are schemas too.
    pub versions: usize,
}

pub fn check(bytes: &[u8]) -> Option<Checked> {
    let parts = split(bytes);
    let [kind, text, rest @ ..] = &parts[..] else { return None };
    let kind = SchemaType::named(str::from_utf8(kind).ok()?)?;
    let reference = rest.iter().find_map(|part| str::from_utf8(part).ok()?.strip_prefix("reference\n"));
    let references: Vec<_> =
        reference.into_iter().map(|text| Reference { name: "other".to_owned(), text: text.into() }).collect();
    let schema = parse(kind, text, &references)?;
    check_texts(&schema, &references);
    check_spellings(&schema, &references);
    check_shape(&schema.shape(Message::default()));
    let mut checked = Checked { schema, encoded: Vec::new(), versions: 0 };
    for part in rest {
        check_payload(&checked.schema, part);
        checked.encoded.extend(check_json(&checked.schema, part));
        if let Some(version) = parse(kind, part, &references) {
            check_conflicts(&checked.schema, &version);
            check_conflicts(&version, &checked.schema);
            let _ = SoughtSchema::new(&version).difference(&checked.schema);
            checked.versions += 1;
        }
    }
    Some(checked)
}

/// Checks the bytes after an id, and returns their JSON if they have one. That JSON encodes to bytes with the same
/// JSON.
pub fn check_payload(schema: &Schema, bytes: &[u8]) -> Option<Vec<u8>> {
    let (message, json) = decode(schema, bytes).inspect_err(check_mismatch).ok()?;
    match encode(schema, message, &json, Input::Plain) {
        // Decoding skips the rules of a JSON Schema. A value that breaks them can have the other form of a type of
        // Connect.
        _ if schema.kind() == SchemaType::Json && schema.check(message, bytes, &mut Vec::new()).is_err() => (),
        Ok(again) => {
            let (_, same) = decode(schema, &again).expect("what was encoded decodes");
            assert!(same == json || has_same_numbers(&json, &same), "{} became {}", start_of(&json), start_of(&same));
            check_copy(schema, bytes, &json);
        }
        Err(error) => assert!(is_only_readable(schema, &error), "{} does not encode: {error}", start_of(&json)),
    }
    let mut with_numbers = json.clone();
    schema.convert(message, &Wanted::Json, 0, &mut with_numbers);
    assert!(json::check(&with_numbers).is_ok(), "{} became {}", start_of(&json), start_of(&with_numbers));
    Some(json)
}

/// Checks that a payload's JSON, with the payload as its origin, encodes to a payload with exactly that JSON.
fn check_copy(schema: &Schema, mut payload: &[u8], json: &[u8]) {
    let message = schema.read_message(&mut payload).expect("it was decoded");
    let origin = Origin::Payload(schema, message, payload);
    let mut out = Vec::new();
    let encoded = schema.encode_from(origin, SchemaId(7), message, json, Input::Plain, &mut out);
    assert!(encoded.is_ok(), "{} has no copy: {encoded:?}", start_of(json));
    let (_, copy) = decode(schema, SchemaKey::read(&out).expect("it has a frame").1).expect("a copy decodes");
    assert!(copy == json, "the copy of {} is {}", start_of(json), start_of(&copy));
}

/// Whether the payload breaks a rule that decoding does not need: the precision of a decimal, the distinct keys of a
/// map, or the unit of a number for a time.
fn is_only_readable(schema: &Schema, error: &Mismatch) -> bool {
    match schema.kind() {
        _ if error.detail().contains("but looks like") => true,
        SchemaType::Avro => {
            ["is too large: expected at most", "this field twice"].iter().any(|text| error.detail().contains(text))
        }
        SchemaType::Json | SchemaType::Protobuf => false,
    }
}

/// Checks that JSON which encodes also decodes. Returns the bytes after the id.
fn check_json(schema: &Schema, text: &[u8]) -> Option<Vec<u8>> {
    let inputs = [Input::Plain, Input::WithSurplus, Input::RestProxy];
    let results = inputs.map(|input| encode(schema, Message::default(), text, input).inspect_err(check_mismatch));
    for bytes in results.iter().flatten() {
        assert!(
            check_payload(schema, bytes).is_some(),
            "{} does not decode: {:?}",
            start_of(text),
            decode(schema, bytes).err()
        );
    }
    let [plain, with_surplus, _] = results;
    assert!(plain.is_err() || with_surplus.is_ok(), "{} fits only without surplus: {with_surplus:?}", start_of(text));
    plain.ok()
}

/// The stored text and the descriptor give the same schema, which can read its own records.
fn check_texts(schema: &Schema, references: &[Reference]) {
    let descriptor = if schema.has_exact_descriptor() { schema.serialized() } else { None };
    for text in [Some(schema.text().clone()), descriptor.map(Into::into)].into_iter().flatten() {
        match Schema::parse(schema.kind(), text, references, Strictness::Stored) {
            Ok(again) => {
                assert!(
                    again.normal_form() == schema.normal_form(),
                    "another schema: {}",
                    start_of(again.text().as_bytes())
                );
                let conflicts = check_conflicts(schema, &again);
                assert!(conflicts.iter().all(|line| line.contains("too complex")), "with itself: {conflicts:?}");
            }
            Err(error) => assert!(error.0.contains("shorten it"), "it is no longer valid: {error}"),
        }
    }
}

/// Each way to count the message indexes of Protobuf has a text, in which a look-up finds the schema.
fn check_spellings(schema: &Schema, references: &[Reference]) {
    if schema.serialized().is_none() {
        return;
    }
    for numbering in [Numbering::Descriptor, Numbering::Text, Numbering::Normalized] {
        let Cow::Owned(text) = numbering.spell(schema.text()) else { continue };
        let shown = start_of(text.as_bytes());
        match Schema::parse(schema.kind(), text.into(), references, Strictness::Stored) {
            Ok(spelled) => assert!(SoughtSchema::new(&spelled).difference(schema).is_some(), "not found: {shown}"),
            Err(error) => assert!(error.0.contains("shorten it") || error.0.contains("more than"), "{error}: {shown}"),
        }
    }
}

/// Each language has a valid text for a shape, or says why it has none.
fn check_shape(shape: &Shape) {
    for kind in [SchemaType::Avro, SchemaType::Protobuf, SchemaType::Json] {
        if let Ok(text) = Schema::text_after(None, kind, "fuzz.Row", shape)
            && let Err(error) = Schema::parse(kind, text.as_str().into(), &[], Strictness::New)
        {
            let is_large = error.0.contains("shorten it") || error.0.contains("levels");
            assert!(is_large, "{error}: {}", start_of(text.as_bytes()));
        }
    }
}

fn check_conflicts(reader: &Schema, writer: &Schema) -> Vec<String> {
    let [strict, lenient] = [CompatibilityPolicy::Strict, CompatibilityPolicy::Lenient]
        .map(|policy| reader.conflicts(writer, policy, ["the reader", "the writer"]));
    for line in strict.iter().chain(&lenient) {
        assert!(!line.is_empty() && !line.contains(['\n', '\r']), "{line:?}");
    }
    strict
}

fn check_mismatch(mismatch: &Mismatch) {
    assert!((1..DETAIL_BYTES_MAX).contains(&mismatch.detail().len()), "{}", start_of(mismatch.detail().as_bytes()));
    assert!(mismatch.pointer().is_empty() || mismatch.pointer().starts_with('/'), "{mismatch}");
}

/// A schema that is only valid when it is stored must work too.
fn parse(kind: SchemaType, text: &[u8], references: &[Reference]) -> Option<Schema> {
    let text = str::from_utf8(text).ok()?;
    [Strictness::New, Strictness::Stored].into_iter().find_map(|strictness| {
        let parsed = Schema::parse(kind, text.into(), references, strictness);
        parsed
            .inspect_err(|error| {
                assert!(!error.0.is_empty() && error.0.len() < 4 * DETAIL_BYTES_MAX, "{}", start_of(error.0.as_bytes()))
            })
            .ok()
    })
}

fn decode(schema: &Schema, mut bytes: &[u8]) -> Result<(Message, Vec<u8>), Mismatch> {
    let message = schema.read_message(&mut bytes)?;
    // It appends, and leaves these bytes alone.
    let mut out = b"[{,".to_vec();
    schema.decode(message, bytes, &mut out)?;
    let text = out.strip_prefix(b"[{,").expect("the start is unchanged");
    let mut compact = Vec::new();
    json::write_compact(json::check(text).unwrap_or_else(|error| panic!("{error}: {}", start_of(text))), &mut compact);
    assert!(compact == text && text.len() <= DECODED_BYTES_MAX, "{} bytes: {}", text.len(), start_of(text));
    Ok((message, compact))
}

fn encode(schema: &Schema, message: Message, text: &[u8], input: Input) -> Result<Vec<u8>, Mismatch> {
    let mut out = Vec::new();
    schema.encode(SchemaId(7), message, text, input, &mut out)?;
    let (key, rest) = SchemaKey::read(&out).expect("it has a frame");
    assert_eq!(key, SchemaKey::Id(SchemaId(7)));
    Ok(rest.to_vec())
}

/// A union takes the first branch that fits, so the double `1.0` can return as the integer `1`.
fn has_same_numbers(one: &[u8], other: &[u8]) -> bool {
    let [one, other] = [one, other].map(|json| {
        let pieces = str::from_utf8(json).expect("it is JSON").split_inclusive(['[', ']', '{', '}', ':', ',']);
        pieces
            .flat_map(|piece| <[&str; 2]>::from(piece.split_at(piece.trim_end_matches([']', '}', ',']).len())))
            .collect::<Vec<_>>()
    });
    one.len() == other.len()
        && one.into_iter().zip(other).all(|(one, other)| {
            let are_integers = one.parse::<i128>().is_ok() && other.parse::<i128>().is_ok();
            one == other || !are_integers && one.parse::<f64>().is_ok_and(|number| other.parse() == Ok(number))
        })
}

fn split(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some(end) = bytes.windows(SEPARATOR.len()).position(|window| window == SEPARATOR.as_bytes()) {
        parts.push(&bytes[..end]);
        bytes = &bytes[end + SEPARATOR.len()..];
    }
    parts.push(bytes);
    parts
}

fn start_of(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(1000)]).into_owned()
}
