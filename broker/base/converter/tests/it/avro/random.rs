//! Random schemas with random bytes of their values. `LEVADA_SOAK` multiplies the number of seeds.

use levada_converter::{Input, Message, Strictness};
use levada_model::{CompatibilityPolicy, json};
use levada_soak::soak;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::compatibility::conflicts;
use super::{decimal, decode, encode, encode_as, logical, parse, schema};

/// A type, as far as its bytes need it.
enum Layout {
    Empty,
    /// A number from 0 to below this one.
    Index(usize),
    /// A number with at most so many bits.
    Integer(usize),
    Fixed(usize),
    /// A length from 1 to this one, and the bytes.
    Bytes(usize),
    String,
    Record(Vec<Layout>),
    Array(Box<Layout>),
    Map(Box<Layout>),
    Union(Vec<Layout>),
}

struct Random {
    rng: TestRng,
    /// Each name and each key gets the next number.
    names: usize,
}

impl Random {
    fn all() -> impl Iterator<Item = Self> {
        (0..300_u64 * soak())
            .map(|seed| Self { rng: TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4)), names: 0 })
    }

    fn below(&mut self, end: usize) -> usize {
        self.rng.next_u32() as usize % end
    }

    fn name(&mut self) -> String {
        self.names += 1;
        format!("n{}", self.names)
    }

    fn schema(&mut self, depth: usize) -> (String, Layout) {
        let name = self.name();
        match self.below(if depth == 0 { 1 } else { 7 }) {
            0 => self.scalar(&name),
            1 => {
                let (items, layout) = self.schema(depth - 1);
                (format!(r#"{{"type":"array","items":{items}}}"#), Layout::Array(Box::new(layout)))
            }
            2 => {
                let (values, layout) = self.schema(depth - 1);
                (format!(r#"{{"type":"map","values":{values}}}"#), Layout::Map(Box::new(layout)))
            }
            3 => {
                // No JSON fits two of these branches, so a value has only one encoding.
                let (record, layout) = self.record(&name, depth);
                let (scalar, other) = self.scalar(&format!("{name}_other"));
                (format!("[{record},{scalar}]"), Layout::Union(vec![layout, other]))
            }
            _ => self.record(&name, depth),
        }
    }

    fn record(&mut self, name: &str, depth: usize) -> (String, Layout) {
        let (fields, layouts): (Vec<_>, _) = (0..self.below(5))
            .map(|_| {
                let (text, layout) = self.schema(depth - 1);
                (format!(r#"{{"name":"{}","type":{text}}}"#, self.name()), layout)
            })
            .unzip();
        (format!(r#"{{"type":"record","name":"a.{name}","fields":[{}]}}"#, fields.join(",")), Layout::Record(layouts))
    }

    fn scalar(&mut self, name: &str) -> (String, Layout) {
        let times = ["time-micros", "timestamp-millis", "timestamp-nanos", "local-timestamp-micros", "unknown"];
        match self.below(12) {
            0 => (r#""null""#.to_owned(), Layout::Empty),
            1 => (r#""boolean""#.to_owned(), Layout::Index(1)),
            2 => (logical("int", ["date", "time-millis", "unknown"][self.below(3)]), Layout::Integer(32)),
            3 | 4 => (logical("long", times[self.below(times.len())]), Layout::Integer(64)),
            5 => (r#""float""#.to_owned(), Layout::Fixed(4)),
            6 => (r#""double""#.to_owned(), Layout::Fixed(8)),
            7 => (r#""bytes""#.to_owned(), Layout::Bytes(70)),
            8 => (decimal(100, self.below(100) as u32), Layout::Bytes(40)),
            9 => (format!(r#"{{"type":"fixed","name":"{name}","size":3}}"#), Layout::Fixed(3)),
            10 => (format!(r#"{{"type":"enum","name":"{name}","symbols":["A","B"],"default":"A"}}"#), Layout::Index(2)),
            _ => (r#""string""#.to_owned(), Layout::String),
        }
    }

    fn value(&mut self, layout: &Layout, out: &mut Vec<u8>) {
        match layout {
            Layout::Empty => (),
            Layout::Index(end) => write_long(self.below(*end) as i64, out),
            Layout::Integer(bits) => write_long(self.rng.next_u64() as i64 >> (63 - self.below(*bits)), out),
            // Without 0x7f and 0xff, no float is NaN, and no decimal has a needless first byte.
            Layout::Fixed(size) => {
                out.extend((0..*size).map(|_| 1 + self.below(0x7e) as u8 + 0x80 * self.below(2) as u8))
            }
            Layout::Bytes(most) => {
                let size = 1 + self.below(*most);
                write_long(size as i64, out);
                self.value(&Layout::Fixed(size), out);
            }
            Layout::String => {
                let text: String =
                    (0..self.below(30)).map(|_| ['a', '"', '\\', '\0', 'é', '😀'][self.below(6)]).collect();
                write_text(&text, out);
            }
            Layout::Record(fields) => fields.iter().for_each(|field| self.value(field, out)),
            Layout::Array(inner) | Layout::Map(inner) => {
                let count = self.below(4);
                if count > 0 {
                    write_long(count as i64, out);
                }
                for _ in 0..count {
                    if matches!(layout, Layout::Map(_)) {
                        write_text(&self.name(), out);
                    }
                    self.value(inner, out);
                }
                out.push(0);
            }
            Layout::Union(branches) => {
                let index = self.below(branches.len());
                write_long(index as i64, out);
                self.value(&branches[index], out);
            }
        }
    }

    /// Replaces a few bytes by one of these parts.
    fn mangle(&mut self, bytes: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        let start = self.below(bytes.len() + 1);
        let end = bytes.len().min(start + self.below(3));
        [&bytes[..start], parts[self.below(parts.len())], &bytes[end..]].concat()
    }
}

fn write_long(number: i64, out: &mut Vec<u8>) {
    let mut rest = if number < 0 { 2 * number.unsigned_abs() as u128 - 1 } else { 2 * number as u128 };
    while rest > 127 {
        out.push((rest % 128 + 128) as u8);
        rest /= 128;
    }
    out.push(rest as u8);
}

fn write_text(text: &str, out: &mut Vec<u8>) {
    write_long(text.len() as i64, out);
    out.extend_from_slice(text.as_bytes());
}

#[test]
fn bytes_decode_to_json_that_encodes_to_the_same_bytes() {
    for mut random in Random::all() {
        let (text, layout) = random.schema(3);
        let schema = schema(&text);
        for _ in 0..4 {
            let mut bytes = Vec::new();
            random.value(&layout, &mut bytes);
            let json = decode(&schema, &bytes).expect(&text);
            match encode(&schema, &json) {
                // A time outside of the calendar is a number, which can be a usual time in another unit.
                Err(error) if error.detail().contains("but looks like") => (),
                encoded => assert_eq!(encoded, Ok(bytes), "{json} in {text}"),
            }
        }
    }
}

#[test]
fn a_schema_reads_itself_and_its_normal_form() {
    for mut random in Random::all() {
        let (text, _) = random.schema(3);
        let form = String::from_utf8(schema(&text).normal_form()).expect("JSON");
        assert_eq!(conflicts(&text, &text), [""; 0], "{text}");
        assert_eq!(conflicts(&form, &text), [""; 0], "{text}");
    }
}

#[test]
fn mangled_bytes_and_values_give_an_error_or_something_readable() {
    for mut random in Random::all() {
        let (text, layout) = random.schema(3);
        let schema = schema(&text);
        let mut bytes = Vec::new();
        random.value(&layout, &mut bytes);
        let json = decode(&schema, &bytes).expect(&text);
        for input in [Input::Plain, Input::WithSurplus, Input::RestProxy].repeat(3) {
            let mangled = random.mangle(&bytes, &[b"", b"\0", b"\x01", b"\x02", b"\x7f", b"\x80", &[0xff; 9]]);
            if let Ok(json) = decode(&schema, &mangled) {
                json::check(json.as_bytes()).expect(&json);
            }
            let mangled = random.mangle(json.as_bytes(), &[b"", b"9", b"-", b".", b"e99", b"null", br"\ud800", b"[]"]);
            if let Ok(bytes) = encode_as(&schema, &String::from_utf8_lossy(&mangled), input) {
                decode(&schema, &bytes).expect(&text);
            }
        }
    }
}

#[test]
fn a_mangled_schema_is_rejected_or_usable() {
    let parts = ["", "0", ".", "\"", "\\", "//", "/*", "/**/", "é", "[]", r#","default":{},"#, r#","aliases":["n1"],"#];
    let mut usable = 0;
    for mut random in Random::all() {
        let (text, layout) = random.schema(2);
        let original = schema(&text);
        let mut bytes = Vec::new();
        random.value(&layout, &mut bytes);
        for strictness in [Strictness::New, Strictness::Stored].repeat(3) {
            let mangled = random.mangle(text.as_bytes(), &parts.map(str::as_bytes));
            let Ok(mangled) = parse(&String::from_utf8_lossy(&mangled), strictness) else { continue };
            usable += 1;
            if mangled.normal_form() == original.normal_form() {
                assert_eq!(mangled.shape(Message::default()), original.shape(Message::default()));
            }
            let lines = mangled.conflicts(&original, CompatibilityPolicy::default(), ["a", "b"]);
            assert!(lines.iter().all(|line| line.starts_with("the ")), "{lines:?}");
            assert_eq!(mangled.conflicts(&mangled, CompatibilityPolicy::default(), ["a", "b"]), [""; 0]);
            if let Ok(json) = decode(&mangled, &bytes) {
                json::check(json.as_bytes()).expect(&json);
            }
        }
    }
    assert!(usable > 100, "only {usable} schemas were valid");
}
