//! Matches the patterns that need no backtracking, in linear time. `jsonschema-regex` translates them for
//! `regex-automata`.

use jsonschema_regex::{RepeatedClass, Search};
use regex_automata::meta::Regex;

pub(crate) enum Linear {
    Automaton(Regex),
    /// A repeated class such as `^.{1,5000}$`, whose automaton would have a copy of the class for each character.
    Counter(RepeatedClass),
}

impl Linear {
    /// Returns `None` if the pattern needs backtracking or more memory. Stored schemas depend on this: see `released`.
    pub(super) fn compile(text: &str, bytes_max: usize) -> Option<Self> {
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

    pub(super) fn is_match(&self, text: &str) -> bool {
        match self {
            Self::Automaton(regex) => regex.is_match(text),
            Self::Counter(class) => class.is_match(text),
        }
    }
}
