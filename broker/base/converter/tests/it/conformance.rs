//! The duties of all three languages, which the fuzz crate states: for its corpus, for mangled inputs, and for inputs
//! that ask for much work. `LEVADA_SOAK` multiplies the mangled inputs, and makes the others large enough to reach the
//! limits.

use std::panic::{AssertUnwindSafe, catch_unwind};

use levada_converter_fuzz::{SEPARATOR, check, check_payload};
use levada_model::SplitMix;
use levada_soak::{is_soak, seeds};

/// Values at the edges of the types.
const WORDS: &[&str] = &[
    "0",
    "-0",
    "-1",
    "0.1",
    "1e39",
    "1e-400",
    "1e999999999",
    "16777217",
    "2147483648",
    "9007199254740993",
    "9223372036854775808",
    "18446744073709551616",
    "null",
    "[]",
    "{}",
    "\\ud800",
    "\\u0000",
    "é",
    "NaN",
];

struct Random(SplitMix);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0.draw() as usize % limit
    }

    /// Most changes put a word in the place of another one, so that the syntax often stays valid.
    fn mangle_text(&mut self, text: &str) -> String {
        let mut tokens: Vec<_> = text.as_bytes().chunk_by(|a, b| is_in_word(*a) && is_in_word(*b)).collect();
        let words: Vec<_> = (1..tokens.len()).filter(|index| is_in_word(tokens[*index][0])).collect();
        for _ in 0..=self.below(2) {
            let [word, other] = [(); 2].map(|()| words[self.below(words.len())]);
            let any = 1 + self.below(tokens.len() - 1);
            match self.below(8) {
                0 => tokens[any] = b"",
                1 => tokens[any] = tokens[self.below(tokens.len())],
                2..5 => tokens[word] = WORDS[self.below(WORDS.len())].as_bytes(),
                _ => tokens[word] = tokens[other],
            }
        }
        String::from_utf8(tokens.concat()).expect("tokens are whole characters")
    }

    fn mangle_bytes(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        for _ in 0..=self.below(3) {
            let at = self.below(bytes.len() + 1);
            let end = bytes.len().min(at + 1 + self.below(8));
            let (range, new) = match self.below(8) {
                0 => (at..end, Vec::new()),
                1 => (at..at, bytes[at..end].to_vec()),
                2 => (at..end.min(at + 1), [vec![0xfe; self.below(10)], vec![1]].concat()),
                3 => (at..end.min(at + 1), vec![self.below(20) as u8]),
                _ => (at..end.min(at + 1), vec![self.below(256) as u8]),
            };
            bytes.splice(range, new);
        }
        bytes
    }
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || !byte.is_ascii() || b"_-.$".contains(&byte)
}

fn corpus() -> Vec<String> {
    let files =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/schema_convert")).expect("a folder");
    let mut corpus: Vec<_> =
        files.map(|file| std::fs::read_to_string(file.expect("a file").path()).expect("text")).collect();
    corpus.sort();
    corpus
}

/// Adds the name to `failed` if the check panics, so that one run shows all failures.
fn attempt<T>(name: impl FnOnce() -> String, failed: &mut Vec<String>, check: impl FnOnce() -> Option<T>) -> Option<T> {
    catch_unwind(AssertUnwindSafe(check)).map_err(|_| failed.push(name())).ok()?
}

fn numbered(count: usize, piece: impl Fn(usize) -> String) -> String {
    (0..count).map(piece).collect()
}

fn nested(open: &str, middle: &str, close: &str, count: usize) -> String {
    format!("{}{middle}{}", open.repeat(count), close.repeat(count))
}

/// A record with the types T1 to T`count`. Each has `fields`, in which `PREVIOUS` is the type before it.
fn avro_chain(count: usize, first: &str, fields: &str) -> String {
    let types = numbered(count, |n| {
        format!(
            ",{{'type':'record','name':'T{}','fields':[{}]}}",
            n + 1,
            fields.replace("PREVIOUS", &format!("'T{n}'"))
        )
    });
    format!(
        "{{'type':'record','name':'R','fields':[{{'name':'all','default':null,'type':['null',{{'type':'record','name':'T0','fields':[{first}]}}{types}]}},
         {{'name':'a','type':'T{count}'}}]}}"
    )
}

fn protobuf_chain(count: usize, fields: &str, last: &str) -> String {
    let messages = numbered(count, |n| format!("message M{n}{{{}}}", fields.replace("NEXT", &format!("M{}", n + 1))));
    format!("syntax='proto3';{messages}message M{count}{{{last}}}")
}

fn json_chain(count: usize, body: &str, last: &str) -> String {
    let links =
        numbered(count, |n| format!("'{n}':{},", body.replace("NEXT", &format!("{{'$ref':'#/$defs/{}'}}", n + 1))));
    format!("{{'$ref':'#/$defs/0','$defs':{{{links}'{count}':{last}}}}}")
}

/// Checks inputs with `'` for `"`, and returns the names of the rejected schemas. The other version of each schema has
/// `string` for `boolean`.
fn check_costly<'a>(kind: &str, inputs: &[(&'a str, String, Vec<Vec<u8>>)]) -> Vec<&'a str> {
    let mut rejected = Vec::new();
    let mut failed = Vec::new();
    for (name, schema, values) in inputs {
        let mut parts = vec![
            kind.into(),
            schema.clone().into_bytes(),
            schema.replace("boolean", "string").replace("bool ", "string ").into_bytes(),
        ];
        parts.extend(values.iter().cloned());
        let input: Vec<_> =
            parts.join(SEPARATOR.as_bytes()).into_iter().map(|byte| if byte == b'\'' { b'"' } else { byte }).collect();
        if attempt(|| (*name).to_owned(), &mut failed, || check(&input)).is_none() {
            rejected.push(*name);
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
    rejected
}

/// How often the costly inputs repeat their parts.
fn many() -> usize {
    if is_soak() { 8000 } else { 200 }
}

/// How often they use a type twice in the next one.
fn doublings() -> usize {
    if is_soak() { 30 } else { 6 }
}

#[test]
fn each_input_of_the_corpus_has_a_schema_a_value_and_another_version() {
    for text in corpus() {
        let checked = check(text.as_bytes()).unwrap_or_else(|| panic!("invalid: {text}"));
        assert!(!checked.encoded.is_empty() && checked.versions > 0, "{text}");
    }
}

#[test]
fn mangled_schemas_values_and_payloads_break_no_duty() {
    let mut failed = Vec::new();
    let mut counts = [0; 4];
    for text in corpus() {
        let original = check(text.as_bytes()).expect("valid");
        for seed in seeds(8) {
            let mut random = Random(SplitMix::new(seed));
            let mangled = random.mangle_text(&text);
            let checked = attempt(|| format!("seed {seed}: {mangled}"), &mut failed, || check(mangled.as_bytes()));
            counts[usize::from(checked.is_some())] += 1;
            let source = checked.as_ref().unwrap_or(&original);
            for bytes in source.encoded.iter().cycle().take(20).map(|bytes| random.mangle_bytes(bytes)) {
                let name = format_args!("seed {seed}: {bytes:02x?} with {}", source.schema.text());
                let json = attempt(|| name.to_string(), &mut failed, || check_payload(&source.schema, &bytes));
                counts[2 + usize::from(json.is_some())] += 1;
            }
        }
    }
    assert!(failed.is_empty(), "{} failures, first:\n{}", failed.len(), failed[..failed.len().min(3)].join("\n"));
    assert!(counts.iter().all(|count| *count > 5), "invalid and valid schemas and payloads: {counts:?}");
}

#[test]
fn costly_avro_ends_with_a_result() {
    let huge_count = b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f\x00".to_vec();
    let leaf = "{'name':'x','type':'boolean'}";
    let twice = "{'name':'a','type':PREVIOUS},{'name':'b','type':PREVIOUS}";
    let defaults = "{'name':'a','type':PREVIOUS,'default':{}},{'name':'b','type':PREVIOUS,'default':{}}";
    let ambiguous = "{'type':'record','name':'A','fields':[{'name':'a','type':['null','A',{'type':'map','values':['A',
        {'type':'record','name':'B','fields':[{'name':'a','type':['A','B']}]}]},'B']},{'name':'x','type':'boolean','default':true}]}";
    let list = "{'type':'record','name':'L','fields':[{'name':'a','type':['null','L']}]}";
    let symbols = numbered(many(), |n| format!(",'S{n}'"));
    let wide = numbered(many(), |n| format!(",{{'name':'f{n}','type':'boolean','default':true}}"));
    let small = [
        ("nesting", nested("{'type':'array','items':", "'boolean'", "}", many()), vec![]),
        (
            "deepest",
            nested("{'type':'array','items':", "'boolean'", "}", 63),
            vec![nested("[", "true", "]", 63).into()],
        ),
        ("chain", avro_chain(many(), leaf, "{'name':'a','type':PREVIOUS}"), vec![vec![0, 1]]),
        ("doubling", avro_chain(doublings(), leaf, twice), vec![vec![0; 100]]),
        ("count of bytes", "'bytes'".to_owned(), vec![huge_count.clone()]),
        ("count of entries", "{'type':'map','values':'null'}".to_owned(), vec![huge_count.clone()]),
        (
            "fixed",
            "{'type':'fixed','name':'F','size':2147483647,'logicalType':'decimal','precision':5}".to_owned(),
            vec![b"1".to_vec()],
        ),
        (
            "scale",
            "{'type':'bytes','logicalType':'decimal','precision':2000000000,'scale':1999999999}".to_owned(),
            vec![vec![2, 1], b"1".to_vec()],
        ),
        (
            "digits",
            "{'type':'bytes','logicalType':'decimal','precision':9}".to_owned(),
            vec![[&b"\x80\x80\x08"[..], &[1; 1 << 16]].concat(), b"1e999999999".to_vec()],
        ),
        (
            "endless",
            "{'type':'record','name':'L','fields':[{'name':'a','type':'L','default':{}}]}".to_owned(),
            vec![vec![], b"{}".to_vec()],
        ),
        ("deep value", list.to_owned(), vec![vec![2; 100_000], nested("{'a':", "null", "}", 128).into()]),
        ("symbols", format!("{{'type':'enum','name':'E','symbols':['boolean'{symbols}]}}"), vec![b"'S'".to_vec()]),
        ("fields", format!("{{'type':'record','name':'R','fields':[{leaf}{wide}]}}"), vec![b"{'x':true}".to_vec()]),
    ];
    assert_eq!(check_costly("AVRO", &small), ["nesting"]);
    // These run until they reach a limit.
    if is_soak() {
        let large = [
            ("count of nulls", "{'type':'array','items':'null'}".to_owned(), vec![huge_count]),
            ("doubling without bytes", avro_chain(60, "", twice), vec![vec![0]]),
            ("doubling defaults", avro_chain(60, "", defaults), vec![b"{'a':{}}".to_vec()]),
            ("ambiguous", ambiguous.to_owned(), vec![nested("{'a':", "1", "}", 100).into()]),
        ];
        assert!(check_costly("AVRO", &large).is_empty());
    }
}

#[test]
fn costly_protobuf_ends_with_a_result() {
    let list = "syntax='proto3'; message M { M a = 1; repeated bool b = 2; map<string, M> c = 3; }";
    let options = "import 'google/protobuf/descriptor.proto'; message M { optional M a = 1; } extend google.protobuf.FileOptions { optional M o = 5000; }";
    let fields = numbered(many(), |n| format!("bool f{n}={};", n + 1));
    let mut deep = Vec::new();
    for _ in 0..1000 {
        deep.splice(0..0, [10, deep.len() as u8 | 128, (deep.len() >> 7) as u8]);
    }
    deep.insert(0, 0);
    let inputs = [
        ("nesting", nested("message M{", "", "}", many()), vec![]),
        ("deepest", nested("message M{", "optional bool a=1;", "}", 30), vec![b"{}".to_vec()]),
        ("groups", format!("message M{{{}}}", nested("optional group G=1{", "", "}", many())), vec![]),
        ("option", format!("{options} option (o) = {};", nested("{a:", "{}", "}", many())), vec![]),
        ("option with angles", format!("{options} option (o) = {{{}}};", nested("a<", "", ">", many())), vec![]),
        ("option with a path", format!("{options} option (o){} = {{}};", ".a".repeat(many())), vec![]),
        ("package", format!("package a{}; message M {{ optional M a = 1; }}", ".a".repeat(many())), vec![]),
        ("chain", protobuf_chain(many(), "NEXT a=1;", "bool a=1;"), vec![deep.clone()]),
        ("doubling", protobuf_chain(doublings(), "NEXT a=1;NEXT b=2;", "bool a=1;"), vec![b"{'a':{}}".to_vec()]),
        ("fields", format!("syntax='proto3'; message M {{{fields}}}"), vec![b"{}".to_vec()]),
        (
            "deep values",
            list.to_owned(),
            vec![deep, [vec![0], vec![0x7b; 100_000]].concat(), nested("{'a':", "{}", "}", 127).into()],
        ),
        (
            "counts",
            list.to_owned(),
            vec![b"\xfe\xff\xff\xff\x0f\0".to_vec(), b"\0\x12\xff\xff\xff\xff\xff\xff\xff\xff\x7f".to_vec()],
        ),
        ("merges", list.to_owned(), vec![[vec![0], b"\x0a\x02\x10\x01\x1a\x00".repeat(many())].concat()]),
    ];
    let rejected = ["nesting", "groups", "option", "option with angles", "option with a path", "package"];
    assert_eq!(check_costly("PROTOBUF", &inputs), rejected);
}

#[test]
fn costly_json_schema_ends_with_a_result() {
    let leaf = "{'type':'boolean'}";
    let deep: Vec<u8> = nested("[", "1", "]", 128).into();
    let branches = numbered(many(), |n| format!(",{{'required':['a{n}']}}"));
    let patterns = numbered(many() / 100, |n| format!(",'\\\\p{{L}}{{{n}}}':{leaf}"));
    let choices = numbered(30, |n| format!(",{{'anyOf':[{{'minimum':{n}}},{{'maximum':{n}}}]}}"));
    let inputs = [
        ("nesting", nested("{'not':", leaf, "}", many()), vec![]),
        ("chain", json_chain(many(), "NEXT", leaf), vec![b"1".to_vec()]),
        ("chain of choices", json_chain(many(), "{'anyOf':[NEXT,false]}", leaf), vec![b"1".to_vec()]),
        ("longest applied chain", json_chain(126, "{'items':NEXT}", leaf), vec![deep.clone()]),
        ("doubling", json_chain(doublings(), "{'properties':{'a':NEXT,'b':NEXT}}", leaf), vec![b"{}".to_vec()]),
        ("ambiguous", json_chain(10, "{'oneOf':[{'items':NEXT},{'items':NEXT}]}", leaf), vec![deep]),
        ("endless", "{'anyOf':[{'$ref':'#'},{'not':{'$ref':'#'}},{'type':'boolean'}]}".to_owned(), vec![b"1".to_vec()]),
        (
            "branches",
            format!("{{'oneOf':[{leaf}{branches}]}}"),
            vec![format!("{{'a':'{}'}}", "x".repeat(100_000)).into()],
        ),
        (
            "patterns",
            format!("{{'properties':{{'a':{{}}}},'patternProperties':{{'b':true{patterns}}}}}"),
            vec![b"{'a':1}".to_vec()],
        ),
        ("groups", format!("{{'pattern':'{}'}}", nested("(", "a", ")", 2000)), vec![]),
        (
            "groups in a value",
            "{'format':'regex'}".to_owned(),
            vec![format!("'{}'", nested("(", "a", ")", 20 * many())).into()],
        ),
        ("long pattern", format!("{{'pattern':'{}'}}", "\\\\d".repeat(many() / 4)), vec![b"'1'".to_vec()]),
    ];
    assert_eq!(check_costly("JSON", &inputs), ["nesting"]);
    // These run until they reach a limit.
    if is_soak() {
        let large = [
            ("combinations", format!("{{'type':'number','allOf':[{{'not':{leaf}}}{choices}]}}"), vec![]),
            ("doubling choices", json_chain(60, "{'anyOf':[NEXT,NEXT]}", leaf), vec![]),
        ];
        assert!(check_costly("JSON", &large).is_empty());
    }
}
