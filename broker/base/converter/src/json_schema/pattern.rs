//! The patterns of JSON Schema: regular expressions of JavaScript, which match code points.
//!
//! A library runs those that need no backtracking (`Linear`). Our own `program` runs the others, and counts its steps.

mod program;
mod syntax;

use jsonschema_regex::{RepeatedClass, Search};
use levada_model::{before_long_step, cancellation_point, cancellation_point_now};
use regex_automata::meta::Regex;

use self::program::Program;
use super::steps::{Exhausted, Steps};

/// The maximum length of a pattern for the library, whose translation time is quadratic in the length.
pub(super) const LINEAR_BYTES_MAX: usize = 4 << 10;
/// The maximum total length of the patterns of one schema that the library gets.
pub(super) const ALL_LINEAR_BYTES_MAX: usize = 32 << 10;
/// The maximum memory of all compiled patterns of a schema.
pub(super) const PROGRAMS_BYTES_MAX: usize = 16 << 20;
/// The memory that most compiled patterns need, and the most that one may have.
const PROGRAM_BYTES: [usize; 2] = [32 << 10, 1 << 20];
/// The maximum memory of one pattern in the schema of a config.
const CONFIG_PROGRAM_BYTES_MAX: usize = 10 << 20;
/// The number of bytes that the library reads in the time of one step.
const LINEAR_BYTES_PER_STEP: usize = 16;
/// The bytes of a string times those of a program, from which a match may take about one millisecond, and about ten.
const SHORT_MATCH_COST: usize = 4 << 20;
const LONG_MATCH_COST: usize = 32 << 20;

pub(super) enum Pattern {
    Linear { matcher: Linear, size_bytes: usize },
    Backtracking(Program),
}

/// Matches a pattern that needs no backtracking, in linear time. `jsonschema-regex` translates it for `regex-automata`.
pub(super) enum Linear {
    Automaton(Regex),
    /// A repeated class such as `^.{1,5000}$`, whose automaton would have a copy of the class for each character.
    Counter(RepeatedClass),
}

/// Why a pattern cannot be checked. Its text continues a sentence about the pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Uncheckable {
    #[error("is no regular expression of JavaScript")]
    Invalid,
    /// The pattern has syntax of another dialect, such as `\Z`, which JavaScript takes as the letter.
    #[error("has syntax of another language than JavaScript")]
    Foreign,
    #[error("is too large")]
    TooLarge,
}

impl Pattern {
    /// Compiles a pattern into at most about `bytes_max` of memory.
    pub(super) fn compile(text: &str, bytes_max: usize) -> Result<Self, Uncheckable> {
        // The library reads some syntax otherwise than JavaScript: to it, `\<` is the start of a word, and `é` is a
        // part of one.
        if is_strict(text) && ![r"\<", r"\>", r"\b", r"\B"].iter().any(|escape| text.contains(escape)) {
            return Self::linear(text, bytes_max).map_or_else(|| Self::backtracking(text, bytes_max), Ok);
        }
        Self::backtracking(text, bytes_max).or_else(|cause| Self::linear(text, bytes_max).ok_or(cause))
    }

    /// Stored configs were checked with the library's meaning of a pattern, so the library always comes first.
    pub(super) fn for_config(text: &str) -> Result<Self, Uncheckable> {
        let size_bytes = CONFIG_PROGRAM_BYTES_MAX;
        match Linear::compile(text, size_bytes) {
            Some(matcher) => Ok(Self::Linear { matcher, size_bytes }),
            None => Self::backtracking(text, size_bytes),
        }
    }

    pub(super) fn linear(text: &str, bytes_max: usize) -> Option<Self> {
        if text.len() > LINEAR_BYTES_MAX {
            return None;
        }
        PROGRAM_BYTES.into_iter().find_map(|bytes| {
            let size_bytes = bytes.min(bytes_max);
            Some(Self::Linear { matcher: Linear::compile(text, size_bytes)?, size_bytes })
        })
    }

    pub(super) fn backtracking(text: &str, bytes_max: usize) -> Result<Self, Uncheckable> {
        let bytes_max = bytes_max.min(PROGRAM_BYTES[1]);
        Program::compile(syntax::parse(text, bytes_max)?, bytes_max).map(Self::Backtracking)
    }

    pub(super) fn size_bytes(&self) -> usize {
        match self {
            Self::Linear { size_bytes, .. } => *size_bytes,
            Self::Backtracking(program) => program.size_bytes,
        }
    }

    /// Whether it matches a part of the text.
    pub(super) fn is_match(&self, text: &str, steps: &mut Steps) -> Result<bool, Exhausted> {
        match self {
            Self::Linear { matcher, size_bytes } => {
                steps.spend(1 + text.len() / LINEAR_BYTES_PER_STEP)?;
                // At worst, the library runs its whole program for each byte, and it cannot pause.
                match text.len().saturating_mul(*size_bytes) {
                    ..SHORT_MATCH_COST => cancellation_point(),
                    SHORT_MATCH_COST..LONG_MATCH_COST => cancellation_point_now(),
                    LONG_MATCH_COST.. => before_long_step(),
                }
                Ok(matcher.is_match(text))
            }
            Self::Backtracking(program) => program.is_match(text, steps),
        }
    }
}

impl Linear {
    /// Returns `None` if the pattern needs backtracking or more memory.
    fn compile(text: &str, bytes_max: usize) -> Option<Self> {
        let mut translated = jsonschema_regex::to_rust_regex(text).ok()?;
        match jsonschema_regex::search_form(text, &translated) {
            Some(Search::RepeatedClass(class)) => return Some(Self::Counter(class)),
            Some(Search::Collapsed(shorter)) => translated = shorter.into(),
            None => {}
        }
        // The automaton of plain words, such as `^(a|b)$`, grows only with their length.
        let is_plain = jsonschema_regex::analyze_pattern(text).is_some();
        let limit = if is_plain { None } else { Some(bytes_max) };
        let config = Regex::config().nfa_size_limit(limit).hybrid_cache_capacity(bytes_max);
        Regex::builder().configure(config).build(&translated).ok().map(Self::Automaton)
    }

    fn is_match(&self, text: &str) -> bool {
        match self {
            Self::Automaton(regex) => regex.is_match(text),
            Self::Counter(class) => class.is_match(text),
        }
    }
}

/// Whether a new schema may have this pattern.
pub(super) fn is_valid(text: &str) -> bool {
    is_strict(text) || !matches!(syntax::parse(text, PROGRAM_BYTES[1]), Err(Uncheckable::Invalid))
}

/// Whether the library takes it for JavaScript, which is about the syntax of the flag `u`. Flags at its start, such as
/// `(?i)`, are common in other languages.
fn is_strict(text: &str) -> bool {
    let without_flags = text
        .trim_start_matches('^')
        .strip_prefix("(?")
        .and_then(|rest| rest.trim_start_matches(|flag: char| flag.is_ascii_alphabetic()).strip_prefix(')'));
    text.len() <= LINEAR_BYTES_MAX && jsonschema_regex::is_valid_ecma_regex(without_flags.unwrap_or(text))
}
