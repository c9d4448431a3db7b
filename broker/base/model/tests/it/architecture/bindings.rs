//! Each `let` binds one value. A tuple is for a function that returns several values, or for a pattern with `else`.

use std::fs;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{root, rust_files};

#[test]
fn no_let_binds_a_tuple_of_unrelated_values() {
    let mut files = Vec::new();
    for folder in ["broker", "plugins", "runtime"] {
        rust_files(&root().join(folder), &mut files);
    }
    let mut wrong = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("readable");
        if text.contains("let (") {
            wrong.extend(tuple_bindings(&text).iter().map(|names| format!("{}: let {names}", file.display())));
        }
    }
    assert!(wrong.is_empty(), "give each value a `let` of its own:\n{}", wrong.join("\n"));
}

#[test]
fn a_tuple_is_found_in_blocks_and_macros_and_with_types() {
    let text = "fn f() { let (a, mut b) = (1, 2); m! { let (c, d): (u8, u8) = (g(1, 2), 3); } }";
    assert_eq!(tuple_bindings(text), ["(a , mut b)", "(c , d)"]);
}

#[test]
fn results_of_functions_and_patterns_that_can_fail_are_allowed() {
    let text = "let (a, b) = split(x); let (c, d) = (0..9).unzip(); let (e, f) = (pair); let (Some(g), 1) = (x, y) else { return };";
    assert_eq!(tuple_bindings(text), [""; 0]);
}

/// The patterns of all statements `let (…) = (…, …);` in the source text.
fn tuple_bindings(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    find_in(text.parse().expect("Rust's tokens"), &mut found);
    found
}

fn find_in(tokens: TokenStream, found: &mut Vec<String>) {
    let tokens: Vec<_> = tokens.into_iter().collect();
    for (at, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            find_in(group.stream(), found);
        } else if matches!(token, TokenTree::Ident(word) if word == "let")
            && let [pattern, rest @ ..] = &tokens[at + 1..]
            && is_tuple(pattern)
            && let Some(equals) = rest.iter().position(|token| is_sign(token, '='))
            && let [value, end, ..] = &rest[equals + 1..]
            && is_tuple(value)
            && is_sign(end, ';')
        {
            found.push(pattern.to_string());
        }
    }
}

fn is_tuple(token: &TokenTree) -> bool {
    let TokenTree::Group(group) = token else { return false };
    group.delimiter() == Delimiter::Parenthesis && group.stream().into_iter().any(|token| is_sign(&token, ','))
}

fn is_sign(token: &TokenTree, sign: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == sign)
}
