//! Forms of Rust that save a line and cost a second reading, and the width of comments. rustfmt and clippy check
//! neither.

use std::fs;

use super::{root, rust_files};

const COMMENT_CHARS_MAX: usize = 120;
/// Their comments come from the definitions of the module contract.
const GENERATED: &str = "plugins/sdk/src/bindings";
/// Each form, and what to write in its place.
const FORMS: [(&str, &str); 9] = [
    ("|it|", "name what the value is"),
    ("|&it|", "name what the value is"),
    ("|it,", "name what the value is"),
    ("|it:", "name what the value is"),
    (".filter(|_|", "write an `if`"),
    (".filter(move |_|", "write an `if`"),
    ("::from_iter(", "call `collect`"),
    (", true) = (", "write two statements"),
    (", false) = (", "write two statements"),
];

#[test]
fn no_file_has_a_hard_form_or_a_wide_comment() {
    let mut files = Vec::new();
    for folder in ["broker", "plugins", "runtime"] {
        rust_files(&root().join(folder), &mut files);
    }
    let generated = root().join(GENERATED);
    files.retain(|file| !file.starts_with(&generated) && !file.ends_with(file!()));
    let mut wrong = Vec::new();
    for file in files {
        for (index, line) in fs::read_to_string(&file).expect("readable").lines().enumerate() {
            if let Some(remedy) = remedy_for(line) {
                wrong.push(format!("{}:{}: {remedy}", file.display(), index + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn hard_forms_and_wide_comments_are_found_but_no_wide_table() {
    let wide = "word ".repeat(30);
    assert_eq!(remedy_for("    limit.filter(|_| is_sorted)"), Some("write an `if`"));
    assert_eq!(remedy_for(&format!("    /// {wide}")), Some("wrap the comment"));
    assert_eq!(remedy_for(&format!("//! | {wide} |")), None);
    assert_eq!(remedy_for("    columns.find(|column| column.name == name)"), None);
}

fn remedy_for(line: &str) -> Option<&'static str> {
    let Some(comment) = line.trim_start().strip_prefix("//") else {
        return FORMS.iter().find(|(form, _)| line.contains(form)).map(|(_, remedy)| *remedy);
    };
    let is_table = comment.trim_start_matches(['/', '!', ' ']).starts_with('|');
    (!is_table && line.chars().count() > COMMENT_CHARS_MAX).then_some("wrap the comment")
}
