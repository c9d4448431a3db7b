//! The work to compile a regular expression that ignores case. The compiler visits each character of a class, and
//! cannot be interrupted: `(?i)[\s\S]` takes about 50 ms. So this estimates the work from the syntax, before it begins.

use regex_syntax::ast::{self, Ast, ClassPerlKind, ClassSetItem, Flag, Flags, Visitor};

use crate::limits::PATTERN_LARGE_CLASSES_MAX;

/// The number of characters in a class that may contain all of them.
const ALL_CHARS: usize = char::MAX as usize;
/// The approximate number of characters in `\w`.
const WORD_CHARS: usize = 150_000;

#[derive(Default)]
struct Classes {
    ignores_case: bool,
    chars: usize,
}

/// Checks that a pattern compiles in about a second.
///
/// # Errors
/// What is wrong with it.
pub fn check_case_folding(pattern: &str) -> Result<(), String> {
    if folded_chars(pattern) / ALL_CHARS > PATTERN_LARGE_CLASSES_MAX {
        return Err(format!(
            "the pattern ignores case, and has more than {PATTERN_LARGE_CLASSES_MAX} large classes: leave out (?i)"
        ));
    }
    Ok(())
}

/// Returns an upper bound for the characters that case folding visits, or 0 for an invalid pattern.
pub fn folded_chars(pattern: &str) -> usize {
    let Ok(tree) = ast::parse::Parser::new().parse(pattern) else { return 0 };
    let Ok(chars) = ast::visit(&tree, Classes::default());
    chars
}

impl Visitor for Classes {
    type Output = usize;
    type Err = !;

    fn visit_pre(&mut self, tree: &Ast) -> Result<(), !> {
        match tree {
            Ast::Flags(set) => self.ignores_case |= ignores_case(&set.flags),
            Ast::Group(group) => self.ignores_case |= group.flags().is_some_and(ignores_case),
            Ast::ClassUnicode(_) => self.chars += ALL_CHARS,
            _ => (),
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), !> {
        self.chars += match item {
            ClassSetItem::Range(range) => range.end.c as usize - range.start.c as usize,
            ClassSetItem::Unicode(_) => ALL_CHARS,
            ClassSetItem::Perl(class) if class.negated => ALL_CHARS,
            ClassSetItem::Ascii(class) if class.negated => ALL_CHARS,
            // The outer class visits all characters of an inner one again.
            ClassSetItem::Bracketed(_) => ALL_CHARS,
            ClassSetItem::Perl(class) if class.kind == ClassPerlKind::Word => WORD_CHARS,
            _ => 0,
        };
        Ok(())
    }

    fn finish(self) -> Result<usize, !> {
        Ok(if self.ignores_case { self.chars } else { 0 })
    }
}

fn ignores_case(flags: &Flags) -> bool {
    flags.flag_state(Flag::CaseInsensitive) == Some(true)
}
