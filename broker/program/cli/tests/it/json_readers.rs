//! No JSON reaches the `Deserialize` of `serde_json::Value`, which a valid value can drive into a stack overflow.
//! `levada_model::json::read_tree` takes its place.

use serde_json::{Value, json};

use crate::program::{Server, http_client};

const WRAPPER_KEY: &str = "$serde_json::private::RawValue";

/// Clippy cannot forbid one implementation of a trait, and it does not see the fields of a derived reader. The symbols
/// of a debug binary name every instance of a generic function, so this lint reads them.
#[cfg(debug_assertions)]
#[test]
fn the_binary_has_no_other_reader_of_trees() {
    let binary = std::fs::read(env!("CARGO_BIN_EXE_levada")).expect("the binary is readable");
    let symbols: Vec<_> = binary
        .split(|byte| *byte == 0)
        .filter(|name| name.starts_with(b"_R"))
        .filter_map(|name| str::from_utf8(name).ok())
        // The name of an instance ends with the crate that has made it.
        .filter(|name| name.contains("levada"))
        .map(|name| format!("{:#}", rustc_demangle::demangle(name)))
        .collect();
    assert!(symbols.iter().any(|name| name.contains("levada_model::values::json::tree::")), "the symbols are missing");
    let forbidden: Vec<_> = symbols.iter().filter(|name| is_forbidden(name)).collect();
    assert!(
        forbidden.is_empty(),
        "use `read_tree`, `to_tree`, `Tree` or `trees` of `levada_model::json`: {forbidden:#?}"
    );
}

#[cfg(debug_assertions)]
fn is_forbidden(symbol: &str) -> bool {
    let reads = |tree: &str| {
        symbol
            .strip_prefix(tree)
            .is_some_and(|rest| rest.starts_with(" as serde_core::de::Deserialize>::deserialize::<"))
    };
    reads("<serde_json::value::Value")
        || reads("<serde_json::map::Map<alloc::string::String, serde_json::value::Value>")
        || symbol == "<str>::parse::<serde_json::value::Value>"
        || symbol
            .starts_with("<serde_json::raw::RawValue as serde_core::ser::Serialize>::serialize::<serde_json::value::")
}

/// Valid JSON with 121 levels, which `serde_json` would read as 12,000 levels.
fn deeply_wrapped() -> String {
    (0..100).fold("1".to_owned(), |inner, _| {
        let inner = inner.replace('\\', r"\u005c").replace('"', r"\u0022");
        format!(r#"{}{{"{WRAPPER_KEY}":"{inner}"}}{}"#, "[".repeat(120), "]".repeat(120))
    })
}

#[test]
fn a_filter_judges_each_record_by_its_elements() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "in"]).ok();
    server.levada(&["topic", "create", "out"]).ok();
    let definition = json!({
        "sources": [{ "topic": "in" }],
        "steps": [{ "filter": { "json": "/tags", "contains": "a" } }],
        "sink": { "topic": "out" },
    });
    server.pipe(&["processor", "put", "tagged", "-"], definition.to_string()).ok();
    let wrapped = deeply_wrapped();
    let all_tags = [
        wrapped.clone(),
        format!(r#"[{wrapped},"a"]"#),
        r#"["a","\ud83d"]"#.to_owned(),
        format!(r#"[{{"{WRAPPER_KEY}":"\"a\""}}]"#),
        r#"[1e999,"a"]"#.to_owned(),
    ];
    let lines: String = all_tags.iter().zip(0..).map(|(tags, n)| format!("{{\"n\":{n},\"tags\":{tags}}}\n")).collect();
    server.pipe(&["produce", "in"], lines).ok();
    assert_eq!(server.select("n FROM out ORDER BY n"), ["1", "2", "4"]);
}

#[tokio::test]
async fn a_request_with_wrapped_json_is_judged_as_any_other() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "t"]).ok();
    let wrapped = deeply_wrapped();
    let filter = r#"{"sources":[{"topic":"t"}],"steps":[{"filter":{"json":"","less":X}}],"sink":{"topic":"u"}}"#;
    for (method, path, body) in [
        ("POST", "/v1/topics/t/records", r#"{"records":[{"value":X,"value_text":"1"}]}"#),
        ("POST", "/v1/topics", r#"{"name":"a","config":{"retention.ms":X}}"#),
        ("PATCH", "/v1/topics/t", r#"{"config":{"retention.ms":X}}"#),
        ("PUT", "/v1/queues/q", r#"{"topic":"t","config":{"order":X}}"#),
        ("PUT", "/v1/processors/p", filter),
    ] {
        let request = http_client().request(method.parse().expect("a method"), format!("{}{path}", server.url));
        let request = request.header("content-type", "application/json").body(body.replace('X', &wrapped));
        let response = request.send().await.expect("the broker answers");
        let status = response.status();
        assert_eq!(status, 422, "{path}: {}", response.json::<Value>().await.expect("a problem"));
    }
}
