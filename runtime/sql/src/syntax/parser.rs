//! The parser's position among the tokens, its limits, and its errors. The grammar is in the files beside this one.

use std::ops::Range;

use levada_api::echo;

use super::lexer::{HashRule, Token, TokenKind, tokens_by};
use super::name::{Name, closest, is_reserved};
use super::packed_lists::packed_bytes;
use super::queries::NamedQuery;
use crate::error::{Span, SqlError};
use crate::limits::{SQL_COLUMNS_MAX, SQL_DEPTH_MAX, SQL_TEXT_BYTES_MAX};

/// The maximum number of warnings about the text of one statement.
const WARNINGS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Parser<'a> {
    text: &'a str,
    /// The place of the text's first byte.
    start: u32,
    /// The tokens of the whole text.
    pub(super) tokens: Vec<Token<'a>>,
    /// The indexes of the tokens of this statement.
    statement: Range<usize>,
    /// The warnings about the current statement.
    warnings: Vec<String>,
    /// The index of the next token. It never passes `End`.
    next: usize,
    /// The `?` so far.
    pub(super) parameters: usize,
    /// The calls of `REGEXP_` functions in this statement. Each compiles a pattern.
    pub(super) patterns: usize,
    /// The expressions that have begun and not ended. With `parentheses`, it bounds the stack.
    pub(super) nesting: usize,
    /// The open parentheses around expressions. They add no level to the tree.
    pub(super) parentheses: usize,
    /// The depth of the deepest tree so far within the innermost expression that has begun. `a + b + c` is deep without
    /// nesting.
    pub(super) depth: usize,
    /// The queries in parentheses that have begun and not ended.
    pub(super) queries: usize,
    /// The queries of `WITH` that a source can name, the innermost last.
    pub(super) named: Vec<NamedQuery>,
    /// Whether the text comes from a client, and not from a stored definition or a ticket.
    pub(super) is_request: bool,
}

/// Parses one part of the grammar.
pub(super) type Rule<'a, T> = fn(&mut Parser<'a>) -> Result<T, SqlError>;

impl<'a> Parser<'a> {
    /// Creates a parser for a text that may be stored.
    pub(super) fn new(text: &'a str) -> Result<Self, SqlError> {
        Self::with_rule(HashRule::Comment, text)
    }

    pub(super) fn with_rule(rule: HashRule, text: &'a str) -> Result<Self, SqlError> {
        check_length(text.len())?;
        Ok(Self { is_request: rule == HashRule::Operator, ..Self::of_tokens(text, tokens_by(rule, text))? })
    }

    fn of_tokens(text: &'a str, tokens: Vec<Token<'a>>) -> Result<Self, SqlError> {
        // The first word of such a text would get a misleading error.
        if let Some(zero) = tokens.iter().find(|token| token.text == "\0") {
            return Err(SqlError::syntax(zero.span, "the text has a zero byte, as UTF-16 has: save it as UTF-8"));
        }
        Ok(Self { text, statement: 0..tokens.len(), tokens, ..Self::default() })
    }

    /// Creates a parser whose spans begin at `start`.
    pub(super) fn starting_at(text: &'a str, start: u32) -> Result<Self, SqlError> {
        let mut parser = Self { start, ..Self::new(text)? };
        for Token { span, .. } in &mut parser.tokens {
            *span = Span { start: span.start + start, end: span.end + start };
        }
        Ok(parser)
    }

    /// Parses a part of a processor definition that has nothing else. Its packed lists have a limit of their own.
    pub(super) fn whole<T>(text: &'a str, rule: Rule<'a, T>) -> Result<T, SqlError> {
        let tokens = tokens_by(HashRule::Comment, text);
        check_length(text.len() - packed_bytes(&tokens))?;
        let mut parser = Self::of_tokens(text, tokens)?;
        let parsed = rule(&mut parser)?;
        if parser.is_at_end() { Ok(parsed) } else { Err(parser.unexpected("the end")) }
    }

    /// Parses a text that is empty, or a list with an item for each column.
    pub(super) fn whole_list<T>(text: &'a str, rule: Rule<'a, T>) -> Result<Vec<T>, SqlError> {
        let mut parser = Self::new(text)?;
        let list = if parser.is_at_end() { Vec::new() } else { parser.short_list(rule)? };
        if parser.is_at_end() { Ok(list) } else { Err(parser.unexpected("a comma or the end")) }
    }

    pub(super) fn begin_statement(&mut self) {
        let length =
            self.tokens[self.next..].iter().take_while(|token| !token.is(";") && token.kind != TokenKind::End).count();
        self.statement = self.next..self.next + length;
        self.patterns = 0;
    }

    /// Returns its warnings.
    pub(super) fn end_statement(&mut self) -> Vec<String> {
        let doubtful = self.tokens_of_statement().iter().filter(|token| token.has_false_operator);
        let comments: Vec<_> = doubtful.map(|token| token.hash.trim()).collect();
        for comment in comments {
            let remedy = match comment.starts_with("#>") || comment.starts_with("#-") {
                true => "write value->'a'->>'b' for a part of JSON",
                false => "there is no exclusive or of numbers",
            };
            self.warn(format!(
                "{} is a comment, because # is no operator here: {remedy}, and a comment that begins with -- gives no warning",
                echo(&comment.replace(char::is_control, " "))
            ));
        }
        std::mem::take(&mut self.warnings)
    }

    pub(super) fn tokens_of_statement(&self) -> &[Token<'a>] {
        &self.tokens[self.statement.clone()]
    }

    pub(super) fn warn(&mut self, warning: String) {
        if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// The text from the next token on.
    pub(super) fn rest(&self) -> &'a str {
        &self.text[(self.peek().span.start - self.start) as usize..]
    }

    pub(super) fn peek(&self) -> Token<'a> {
        self.tokens[self.next]
    }

    /// Returns the token `count` positions after the next one.
    pub(super) fn ahead(&self, count: usize) -> Token<'a> {
        self.tokens[(self.next + count).min(self.tokens.len() - 1)]
    }

    /// Returns the token `count` positions before the next one.
    pub(super) fn behind(&self, count: usize) -> Token<'a> {
        self.tokens[self.next.saturating_sub(count)]
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.peek().kind == TokenKind::End
    }

    pub(super) fn advance(&mut self) -> Token<'a> {
        let token = self.peek();
        self.next += usize::from(token.kind != TokenKind::End);
        token
    }

    /// Returns the span from `start` to the last token that was consumed.
    pub(super) fn since(&self, start: Span) -> Span {
        start.to(self.behind(1).span)
    }

    /// Whether these keywords and symbols come next. Spaces separate them.
    pub(super) fn is_at(&self, phrase: &str) -> bool {
        // Nearly all tests fail, and this finds that without splitting the phrase.
        let next = self.peek().text.as_bytes();
        phrase.as_bytes().get(..next.len()).is_some_and(|start| start.eq_ignore_ascii_case(next))
            && phrase.split(' ').enumerate().all(|(index, word)| self.ahead(index).is(word))
    }

    /// Takes the phrase if it comes next.
    pub(super) fn take(&mut self, phrase: &str) -> bool {
        let is_there = self.is_at(phrase);
        if is_there {
            self.next += phrase.split(' ').count();
        }
        is_there
    }

    pub(super) fn expect(&mut self, phrase: &str) -> Result<(), SqlError> {
        phrase.split(' ').try_for_each(|word| if self.take(word) { Ok(()) } else { Err(self.none_of(&[word])) })
    }

    /// Takes one of these words, and returns its meaning.
    pub(super) fn choose<T: Copy>(&mut self, choices: &[(&str, T)]) -> Result<T, SqlError> {
        match choices.iter().find(|choice| self.take(choice.0)) {
            Some(choice) => Ok(choice.1),
            None => Err(self.none_of(&choices.iter().map(|choice| choice.0).collect::<Vec<_>>())),
        }
    }

    /// Parses what follows the phrase, if that comes next.
    pub(super) fn after<T>(&mut self, phrase: &str, rule: Rule<'a, T>) -> Result<Option<T>, SqlError> {
        if !self.is_at(phrase.split(' ').next().unwrap_or(phrase)) {
            return Ok(None);
        }
        self.expect(phrase)?;
        rule(self).map(Some)
    }

    /// One or more items, with commas between them.
    pub(super) fn list<T>(&mut self, rule: Rule<'a, T>) -> Result<Vec<T>, SqlError> {
        let mut items = vec![rule(self)?];
        while self.take(",") {
            items.push(rule(self)?);
        }
        Ok(items)
    }

    /// A list with an item for each column.
    pub(super) fn short_list<T>(&mut self, rule: Rule<'a, T>) -> Result<Vec<T>, SqlError> {
        let start = self.peek().span;
        let items = self.list(rule)?;
        if items.len() > SQL_COLUMNS_MAX {
            let detail = format!("the list has {} items: write at most {SQL_COLUMNS_MAX}", items.len());
            return Err(SqlError::too_large(self.since(start), detail));
        }
        Ok(items)
    }

    /// Takes the symbol that ends a list.
    pub(super) fn close(&mut self, symbol: &str) -> Result<(), SqlError> {
        if self.take(symbol) { Ok(()) } else { Err(self.unexpected(&format!("a comma or {symbol}"))) }
    }

    /// A list that may be empty, and the symbol that ends it.
    pub(super) fn list_until<T>(&mut self, symbol: &str, rule: Rule<'a, T>) -> Result<Vec<T>, SqlError> {
        let items = if self.is_at(symbol) { Vec::new() } else { self.list(rule)? };
        self.close(symbol).and(Ok(items))
    }

    pub(super) fn is_at_name(&self) -> bool {
        self.is_name_ahead(0)
    }

    pub(super) fn is_name_ahead(&self, count: usize) -> bool {
        let token = self.ahead(count);
        token.kind == TokenKind::QuotedName || (token.kind == TokenKind::Word && !is_reserved(token.text))
    }

    pub(super) fn name(&mut self) -> Result<Name, SqlError> {
        if self.is_at_name() { self.member() } else { Err(self.no_name("a name")) }
    }

    /// A name where no word is reserved.
    pub(super) fn member(&mut self) -> Result<Name, SqlError> {
        let token = self.peek();
        let (text, is_quoted) = match token.kind {
            TokenKind::Word => (token.text.to_owned(), false),
            TokenKind::QuotedName => (token.unquoted(), true),
            _ => return Err(self.unexpected("a name")),
        };
        Ok(Name { text, is_quoted, span: self.advance().span })
    }

    pub(super) fn string(&mut self) -> Result<String, SqlError> {
        match self.peek().kind {
            TokenKind::String => Ok(self.advance().unquoted()),
            _ => Err(self.unexpected("a string in single quotes")),
        }
    }

    pub(super) fn whole_number(&mut self) -> Result<u64, SqlError> {
        let token = self.peek();
        if token.kind != TokenKind::Number || !token.text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(self.unexpected("a whole number"));
        }
        // Each caller has a lower limit, and an error that names it.
        Ok(self.advance().text.parse().unwrap_or(u64::MAX))
    }

    /// Fails if one of these phrases comes next. Each has its feature, and what to do instead.
    pub(super) fn reject(&self, phrases: &[(&str, (&str, &str))]) -> Result<(), SqlError> {
        match phrases.iter().find(|(phrase, _)| self.is_at(phrase)) {
            Some((_, (feature, remedy))) => Err(SqlError::unsupported(self.peek().span, feature, remedy)),
            None => Ok(()),
        }
    }

    pub(super) fn too_deep(&self) -> SqlError {
        let detail = format!(
            "the expression or type has more than {SQL_DEPTH_MAX} levels: compute a part of it in a query of its own"
        );
        SqlError::too_large(self.peek().span, detail)
    }

    /// The error for the next token, where a name could stand.
    pub(super) fn no_name(&self, expected: &str) -> SqlError {
        let mut error = self.unexpected(expected);
        if self.peek().kind == TokenKind::Word {
            error.detail += &format!(": if it is a name, write \"{}\"", self.peek().text);
        }
        error
    }

    /// The error for the next token, where one of these words must stand.
    pub(super) fn none_of(&self, words: &[&str]) -> SqlError {
        let mut error = match words {
            [others @ .., last] if !others.is_empty() => self.unexpected(&format!("{} or {last}", others.join(", "))),
            _ => self.unexpected(&words.concat()),
        };
        if words.len() > 1
            && let Some(word) = closest(self.peek().text, words)
        {
            error.detail += &format!(": did you mean {word}?");
        }
        error
    }

    /// The error for the next token.
    pub(super) fn unexpected(&self, expected: &str) -> SqlError {
        let token = self.peek();
        let next = self.ahead(1);
        let detail = match token.kind {
            TokenKind::Invalid(detail) => detail.to_owned(),
            TokenKind::Symbol("?") if next.kind == TokenKind::String || ["?", "|", "&"].contains(&next.text) => {
                "? is a parameter, and no operator: to test for a field, write ARRAY_CONTAINS(JSON_KEYS(data), 'name')"
                    .to_owned()
            }
            TokenKind::UnknownCharacter if token.text == "@" && ["@", "?"].contains(&next.text) => {
                format!("there is no operator @{}: write @> or ->> for JSON, and ILIKE or ~* for text", next.text)
            }
            TokenKind::UnknownCharacter => {
                let code = token.text.chars().next().map_or(0, u32::from);
                let text = token.text.escape_debug();
                format!("{text} (U+{code:04X}) is not SQL: remove it, or put the name that has it in double quotes")
            }
            TokenKind::End => format!("expected {expected}, but the text ends"),
            _ => format!("expected {expected}, but found {}", echo(token.text)),
        };
        SqlError::syntax(token.span, detail)
    }
}

fn check_length(bytes: usize) -> Result<(), SqlError> {
    if bytes > SQL_TEXT_BYTES_MAX {
        let detail = format!("the text has {bytes} bytes: send at most {SQL_TEXT_BYTES_MAX} at once");
        return Err(SqlError::too_large(Span::default(), detail));
    }
    Ok(())
}
