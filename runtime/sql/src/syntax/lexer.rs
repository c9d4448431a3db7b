//! Divides a text into tokens. It never fails: what is no token becomes one that the parser reports when it gets there.

use super::name::is_reserved;
use crate::error::Span;

/// Longer symbols come before their prefixes.
const SYMBOLS: [&str; 34] = [
    "!~*", "!~", "~*", "~", "@>", "<@", "&&", "->>", "->", "=>", ":=", "<=", ">=", "<>", "!=", "||", "::", "==", "(",
    ")", "[", "]", ",", ";", ".", "?", "+", "-", "*", "/", "%", "=", "<", ">",
];

/// PostgreSQL's operators that begin with `#`. `#` itself and `##` are missing, because so many comments begin with
/// them.
pub(super) const HASH_OPERATORS: [&str; 4] = ["#>>", "#>", "#-", "#="];

/// What one of the [`HASH_OPERATORS`] is after a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HashRule {
    /// `#` is an operator in the text of a request.
    Operator,
    /// `#` begins a comment in stored definitions and tickets, as in earlier releases. New ones have no such operator.
    Comment,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: TokenKind,
    /// The token as it was written, with its quotes.
    pub(super) text: &'a str,
    pub(super) span: Span,
    /// The text up to the end of a comment with `#` after it, if that looks like an operator of PostgreSQL or has the
    /// word `WHERE`. Otherwise it is empty.
    pub(super) hash: &'a str,
    /// Whether that comment looks like an operator.
    pub(super) has_false_operator: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    Word,
    QuotedName,
    String,
    /// The code of a function, between two `$$` or two `$word$`.
    Body,
    Number,
    Symbol(&'static str),
    /// An invalid token, with what is wrong and the remedy.
    Invalid(&'static str),
    UnknownCharacter,
    End,
}

impl Token<'_> {
    /// Whether it is this keyword, in any case, or this symbol.
    pub(super) fn is(&self, text: &str) -> bool {
        matches!(self.kind, TokenKind::Word | TokenKind::Symbol(_)) && self.text.eq_ignore_ascii_case(text)
    }

    /// Whether it is this name, in any case, and with or without quotes.
    pub(super) fn is_name(&self, name: &str) -> bool {
        self.text.trim_matches(['"', '`']).eq_ignore_ascii_case(name)
    }

    /// Returns the token's span, including its [`hash`](Self::hash).
    pub(super) fn with_hash(&self) -> Span {
        Span { end: self.span.end + self.hash.len() as u32, ..self.span }
    }

    /// The content of a [`Body`](TokenKind::Body).
    pub(super) fn code(&self) -> &str {
        let quote = dollar_quote(self.text).len();
        &self.text[quote..self.text.len() - quote]
    }

    /// The content of a string or a quoted name, in which a doubled quote stands for one.
    pub(super) fn unquoted(&self) -> String {
        let quote = &self.text[..1];
        self.text[1..self.text.len() - 1].replace(&quote.repeat(2), quote)
    }
}

/// The tokens of a text that may be stored.
pub(super) fn tokens(text: &str) -> Vec<Token<'_>> {
    tokens_by(HashRule::Comment, text)
}

/// All tokens. The last one is `End`, and stands right after the one before it.
pub(super) fn tokens_by(rule: HashRule, text: &str) -> Vec<Token<'_>> {
    let mut tokens: Vec<Token<'_>> = Vec::new();
    let mut start = 0;
    while let Some(first) = text[start..].chars().next() {
        levada_model::cancellation_point();
        let rest = &text[start..];
        let follows_value = first == '#' && ends_with_value(&tokens);
        let (kind, length) = if follows_value
            && rule == HashRule::Operator
            && let Some(symbol) = hash_operator(rest)
        {
            (Some(TokenKind::Symbol(symbol)), symbol.len())
        } else {
            next(rest, first)
        };
        let end = start + length;
        if let Some(kind) = kind {
            let span = Span { start: start as u32, end: end as u32 };
            tokens.push(Token { kind, text: &text[start..end], span, hash: "", has_false_operator: false });
        } else if follows_value && let Some(last) = tokens.last_mut() {
            let is_in_line = text[last.span.end as usize..start].bytes().all(|byte| byte == b' ' || byte == b'\t');
            let is_operator = is_in_line && looks_like_operator(last, &text[start + 1..end]);
            if is_operator || (rule == HashRule::Operator && has_where(&text[start..end])) {
                last.hash = &text[last.span.end as usize..end];
                last.has_false_operator |= is_operator;
            }
        }
        start = end;
    }
    let end = tokens.last().map_or(0, |last| last.span.end);
    tokens.push(Token {
        kind: TokenKind::End,
        text: "",
        span: Span { start: end, end },
        hash: "",
        has_false_operator: false,
    });
    tokens
}

/// Whether the text is one token of the kind `Word`.
pub(super) fn is_word(text: &str) -> bool {
    text.starts_with(begins_word) && word_length(text) == text.len()
}

/// Whether a comment has the word `WHERE`.
pub(super) fn has_where(comment: &str) -> bool {
    comment.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word.eq_ignore_ascii_case("WHERE"))
}

/// Whether the last token can end an operand. After `->` and `.`, no word is reserved.
fn ends_with_value(tokens: &[Token<'_>]) -> bool {
    let [earlier @ .., last] = tokens else { return false };
    match last.kind {
        TokenKind::Word => {
            !is_reserved(last.text)
                || ["NULL", "TRUE", "FALSE"].iter().any(|word| last.is(word))
                || earlier.last().is_some_and(|before| matches!(before.kind, TokenKind::Symbol("->" | "->>" | ".")))
        }
        TokenKind::Number | TokenKind::QuotedName | TokenKind::String | TokenKind::Symbol(")" | "]" | "?") => true,
        _ => false,
    }
}

/// The one with which a text begins. A line such as `#-----` has none.
fn hash_operator(rest: &str) -> Option<&'static str> {
    let length = rest.find(|c| !"#>-=".contains(c)).unwrap_or(rest.len());
    HASH_OPERATORS.into_iter().find(|symbol| *symbol == &rest[..length])
}

/// Whether a `#` between this value and this text looks like `#>`, `#>>`, `#-`, or the exclusive or of two numbers.
fn looks_like_operator(before: &Token<'_>, comment: &str) -> bool {
    let is_path = comment.strip_prefix('-').is_some_and(|path| path.trim_start().starts_with('\''));
    let is_of_json = comment.starts_with('>') || is_path;
    if before.kind == TokenKind::String {
        return is_of_json;
    }
    let rest = comment.trim_start();
    let Some(first) = rest.chars().next() else { return false };
    let (kind, length) = next(rest, first);
    let after = rest[length..].trim_start();
    let is_operand = match kind {
        Some(TokenKind::Symbol("(" | "~")) => true,
        Some(TokenKind::Symbol("-" | "+")) => digits(after) > 0 || rest[length..].starts_with(begins_word),
        // In a sentence, another word follows.
        Some(
            TokenKind::Number | TokenKind::Word | TokenKind::QuotedName | TokenKind::String | TokenKind::Symbol("?"),
        ) => !after.starts_with(begins_word) || is_reserved(&after[..word_length(after)]),
        _ => false,
    };
    is_of_json || is_operand
}

/// The first token and its length. Space and comments have no kind.
fn next(rest: &str, first: char) -> (Option<TokenKind>, usize) {
    let (kind, length) = match first {
        // Editors and web pages add byte order marks and spaces without width.
        _ if levada_model::is_blank(first) => {
            return (None, first.len_utf8());
        }
        _ if first == '#' || rest.starts_with("--") => return (None, rest.find(['\n', '\r']).unwrap_or(rest.len())),
        _ if rest.starts_with("/*") => match rest[2..].find("*/") {
            Some(length) => return (None, length + 4),
            None => (TokenKind::Invalid("the comment does not end: close it with */"), rest.len()),
        },
        '\'' => quoted(rest, TokenKind::String, "the string does not end: close it with ', and write '' for one in it"),
        '"' | '`' => quoted(rest, TokenKind::QuotedName, "the name does not end: close its quotes"),
        '‘' | '’' | '“' | '”' | '„' | '‚' | '´' => {
            let detail = "this is a curly quote, as word processors make them: write ' for a string, or \" for a name";
            (TokenKind::Invalid(detail), first.len_utf8())
        }
        '–' | '—' | '−' => {
            let detail = "this is a dash, as word processors make them: write - for minus, or -- for a comment";
            (TokenKind::Invalid(detail), first.len_utf8())
        }
        '^' => (TokenKind::Invalid("there is no operator ^: write POWER(a, b)"), 1),
        '$' if !dollar_quote(rest).is_empty() => body(rest),
        '$' if digits(&rest[1..]) > 0 => {
            (TokenKind::Invalid("parameters have no numbers: write ? for each value"), 1 + digits(&rest[1..]))
        }
        _ if digits(rest.trim_prefix('.')) > 0 => number(rest),
        _ if begins_word(first) => (TokenKind::Word, word_length(rest)),
        _ => match SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
            Some(&"==") => (TokenKind::Invalid("there is no operator ==: write ="), 2),
            Some(symbol) => (TokenKind::Symbol(symbol), symbol.len()),
            None => (TokenKind::UnknownCharacter, first.len_utf8()),
        },
    };
    (Some(kind), length)
}

fn quoted(rest: &str, kind: TokenKind, unclosed: &'static str) -> (TokenKind, usize) {
    let quote = &rest[..1];
    let mut end = 1;
    while let Some(length) = rest[end..].find(quote) {
        end += length + 1;
        if !rest[end..].starts_with(quote) {
            return (kind, end);
        }
        end += 1;
    }
    (TokenKind::Invalid(unclosed), rest.len())
}

/// The `$$` or `$word$` with which a text begins; empty if it has none. The text begins with `$`.
fn dollar_quote(rest: &str) -> &str {
    let end = 1 + word_length(&rest[1..]);
    if rest[end..].starts_with('$') { &rest[..=end] } else { "" }
}

fn body(rest: &str) -> (TokenKind, usize) {
    let quote = dollar_quote(rest);
    match rest[quote.len()..].find(quote) {
        Some(length) => (TokenKind::Body, length + 2 * quote.len()),
        None => (TokenKind::Invalid("the code does not end: close it as it begins, such as with $$"), rest.len()),
    }
}

fn number(rest: &str) -> (TokenKind, usize) {
    let mut end = digits(rest);
    if rest[end..].starts_with('.') {
        end += 1 + digits(&rest[end + 1..]);
    }
    if let Some(exponent) = rest[end..].strip_prefix(['e', 'E']) {
        let unsigned = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        if digits(unsigned) > 0 {
            end = rest.len() - unsigned.len() + digits(unsigned);
        }
    }
    match word_length(&rest[end..]) {
        0 => (TokenKind::Number, end),
        more => {
            (TokenKind::Invalid("letters follow a number: add a space, or put a name in double quotes"), end + more)
        }
    }
}

fn digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

fn begins_word(c: char) -> bool {
    c.is_alphabetic() || c == '_'
}

fn word_length(text: &str) -> usize {
    text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len())
}
