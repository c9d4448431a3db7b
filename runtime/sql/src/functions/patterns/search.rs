//! The search for a regular expression, in steps that count as work for the record.
//!
//! One search of the crate `regex` cannot be counted or interrupted. It takes between a nanosecond and a millisecond
//! for each byte, and no size of the pattern says which. So this runs the automata of that crate itself: a lazy DFA
//! finds the end of a match, and a reversed one its start. The NFA finds the groups, and also the match if a DFA gives
//! up, at a `\b` beside a letter that is not ASCII. Both run as in that crate: see Cox, "Regular Expression Matching in
//! the Wild" (2010).

use std::mem;
use std::ops::Range;
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};

use levada_model::check_case_folding;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, NFA, State, WhichCaptures};
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input, MatchKind, PatternID};

use crate::faults::Faults;
use crate::limits::{SQL_REGEX_BYTES_MAX, SQL_VALUE_BYTES_MAX};
use crate::value::Failure;

/// The work for the start of a search, and for the last chunk of each DFA.
const SEARCH_WORK_BYTES: usize = 128;
/// The work for each other byte that a DFA reads.
const READ_WORK_BYTES: usize = 2;
/// The work for each byte of memory of the states that are built.
const STATE_WORK_BYTES: usize = 3;
/// The work for a visit of one state of the NFA.
const VISIT_WORK_BYTES: usize = 2;
/// The number of bytes after which a DFA reports its work. Each of them may build a large state.
const CHUNK_BYTES: usize = 64;

pub(super) struct Regex {
    nfa: NFA,
    forward: DFA,
    reverse: DFA,
    /// One for each thread that has searched at the same time.
    #[expect(clippy::vec_box, reason = "each search takes one out, and the caches are large")]
    unused: Mutex<Vec<Box<Scratch>>>,
}

/// The matches in one text, from left to right.
pub(super) struct Matches<'a> {
    regex: &'a Regex,
    text: &'a str,
    has_groups: bool,
    /// Where the last match has ended.
    last_end: Option<usize>,
    /// The scratch space, which is `None` only during `drop`.
    scratch: Option<Box<Scratch>>,
}

pub(super) struct Match<'a> {
    text: &'a str,
    pub(super) range: Range<usize>,
    slots: Option<Slots>,
}

/// The start and the end of each group.
type Slots = Rc<[Option<usize>]>;

/// What the searches for a pattern keep.
struct Scratch {
    forward: Cache,
    reverse: Cache,
    /// For each state of the NFA, the last step that has visited it.
    visits: Vec<u64>,
    step: u64,
}

/// Why a DFA has no answer.
enum Stop {
    GaveUp,
    Failed(Failure),
}

impl Regex {
    /// The error says what is wrong, and the remedy.
    pub(super) fn new(pattern: &str) -> Result<Self, String> {
        if pattern.len() > SQL_REGEX_BYTES_MAX {
            return Err(format!("the pattern is too long: expected at most {SQL_REGEX_BYTES_MAX} bytes"));
        }
        check_case_folding(pattern)?;
        let tree = syntax::parse(pattern).map_err(|error| {
            // The lines before the last one repeat the pattern.
            let text = error.to_string();
            format!("invalid pattern: {}", text.lines().last().unwrap_or_default().trim_start_matches("error: "))
        })?;
        let kinds = [(WhichCaptures::All, false), (WhichCaptures::None, false), (WhichCaptures::None, true)];
        let [nfa, forward, reverse] = kinds.map(|(groups, is_reversed)| {
            let config = NFA::config().nfa_size_limit(Some(SQL_VALUE_BYTES_MAX)).which_captures(groups);
            thompson::Compiler::new().configure(config.reverse(is_reversed)).build_from_hir(&tree).map_err(|_| {
                format!(r"the pattern needs more than {SQL_VALUE_BYTES_MAX} bytes: repeat less, or write [a-zA-Z0-9_] for \w")
            })
        });
        let forward = lazy_dfa(forward?, MatchKind::LeftmostFirst);
        let reverse = lazy_dfa(reverse?, MatchKind::All);
        Ok(Self { nfa: nfa?, forward, reverse, unused: Mutex::default() })
    }

    pub(super) fn compile_work_bytes(&self) -> usize {
        let automata = [&self.nfa, self.forward.get_nfa(), self.reverse.get_nfa()];
        STATE_WORK_BYTES * automata.map(NFA::memory_usage).iter().sum::<usize>()
    }

    /// Returns the number of groups, including group 0, which is the whole match.
    pub(super) fn group_count(&self) -> usize {
        self.nfa.group_info().group_len(PatternID::ZERO)
    }

    pub(super) fn group_named(&self, name: &str) -> Option<usize> {
        self.nfa.group_info().to_index(PatternID::ZERO, name)
    }

    /// Iterates over the matches. Without `has_groups`, a match may know only group 0, which is much faster.
    pub(super) fn matches<'a>(&'a self, text: &'a str, has_groups: bool) -> Matches<'a> {
        let unused = self.unused.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let scratch = unused.unwrap_or_else(|| {
            let forward = self.forward.create_cache();
            let reverse = self.reverse.create_cache();
            Box::new(Scratch { forward, reverse, visits: vec![0; self.nfa.states().len()], step: 0 })
        });
        Matches { regex: self, text, has_groups, last_end: None, scratch: Some(scratch) }
    }

    /// The first match that begins at `from` or later.
    fn locate(
        &self,
        text: &[u8],
        from: usize,
        scratch: &mut Scratch,
        faults: &mut Faults,
    ) -> Result<Option<Range<usize>>, Stop> {
        let input = Input::new(text).range(from..);
        let cache = &mut scratch.forward;
        let state = self.forward.start_state_forward(cache, &input).or(Err(Stop::GaveUp))?;
        let bytes = text[from..].iter().copied().map(Some).chain([None]);
        let Some(end) = scan(&self.forward, cache, state, bytes, faults)?.map(|length| from + length) else {
            return Ok(None);
        };
        let input = input.range(from..end).anchored(Anchored::Yes);
        let cache = &mut scratch.reverse;
        let state = self.reverse.start_state_reverse(cache, &input).or(Err(Stop::GaveUp))?;
        let bytes = text[from..end].iter().rev().copied().map(Some).chain([text[..from].last().copied()]);
        Ok(scan(&self.reverse, cache, state, bytes, faults)?.map(|length| end - length..end))
    }

    /// Follows all paths of the NFA at once, in the order of their priority. The match is within `span`.
    fn find_groups(
        &self,
        text: &[u8],
        (span, anchored): (Range<usize>, Anchored),
        scratch: &mut Scratch,
        faults: &mut Faults,
    ) -> Result<Option<Slots>, Failure> {
        let no_groups = Slots::from(vec![None; self.nfa.group_info().slot_len()]);
        let mut paths = Vec::new();
        let mut next_paths = Vec::new();
        let mut found = None;
        for at in span.start..=span.end {
            if found.is_none() && (at == span.start || !anchored.is_anchored()) {
                next_paths.push((self.nfa.start_anchored(), no_groups.clone()));
            } else if next_paths.is_empty() {
                break;
            }
            paths.extend(next_paths.drain(..).rev());
            scratch.step += 1;
            let mut visits = 0;
            while let Some((state, mut slots)) = paths.pop() {
                visits += 1;
                if mem::replace(&mut scratch.visits[state.as_usize()], scratch.step) == scratch.step {
                    continue;
                }
                match self.nfa.state(state) {
                    State::ByteRange { trans } if trans.matches(text, at) => next_paths.push((trans.next, slots)),
                    State::Sparse(ranges) => next_paths.extend(ranges.matches(text, at).map(|next| (next, slots))),
                    State::Dense(table) => next_paths.extend(table.matches(text, at).map(|next| (next, slots))),
                    State::Look { look, next } if self.nfa.look_matcher().matches(*look, text, at) => {
                        paths.push((*next, slots));
                    }
                    State::Union { alternates } => {
                        paths.extend(alternates.iter().rev().map(|next| (*next, slots.clone())))
                    }
                    State::BinaryUnion { alt1, alt2 } => paths.extend([(*alt2, slots.clone()), (*alt1, slots)]),
                    State::Capture { next, slot, .. } => {
                        visits += slots.len();
                        Rc::make_mut(&mut slots)[slot.as_usize()] = Some(at);
                        paths.push((*next, slots));
                    }
                    State::Match { .. } => {
                        found = Some(slots);
                        paths.clear();
                    }
                    State::ByteRange { .. } | State::Look { .. } | State::Fail => (),
                }
            }
            faults.spend(visits * VISIT_WORK_BYTES)?;
        }
        Ok(found)
    }
}

impl<'a> Matches<'a> {
    /// Fails only if the record has caused too much work.
    pub(super) fn next(&mut self, faults: &mut Faults) -> Result<Option<Match<'a>>, Failure> {
        let mut from = self.last_end.unwrap_or(0);
        while from <= self.text.len()
            && let Some(found) = self.find(from, faults)?
        {
            let end = found.range.end;
            // An empty match counts neither at the end of the last one, nor within a character.
            if !found.range.is_empty() || (self.last_end != Some(end) && self.text.is_char_boundary(end)) {
                self.last_end = Some(end);
                return Ok(Some(found));
            }
            from = end + 1;
        }
        Ok(None)
    }

    fn find(&mut self, from: usize, faults: &mut Faults) -> Result<Option<Match<'a>>, Failure> {
        let text = self.text;
        let scratch = self.scratch.as_mut().expect("it is not dropped");
        faults.spend(SEARCH_WORK_BYTES)?;
        let span = match self.regex.locate(text.as_bytes(), from, scratch, faults) {
            Ok(Some(range)) if self.has_groups => (range, Anchored::Yes),
            Ok(range) => return Ok(range.map(|range| Match { text, range, slots: None })),
            Err(Stop::GaveUp) => (from..text.len(), Anchored::No),
            Err(Stop::Failed(failure)) => return Err(failure),
        };
        let slots = self.regex.find_groups(text.as_bytes(), span, scratch, faults)?;
        Ok(slots.and_then(|slots| Some(Match { text, range: slots[0]?..slots[1]?, slots: Some(slots) })))
    }
}

impl Drop for Matches<'_> {
    fn drop(&mut self) {
        self.regex.unused.lock().unwrap_or_else(PoisonError::into_inner).extend(self.scratch.take());
    }
}

impl<'a> Match<'a> {
    /// Returns the text of a group, or `None` if the group did not take part in the match.
    pub(super) fn group(&self, index: usize) -> Option<&'a str> {
        let Some(slots) = &self.slots else { return Some(&self.text[self.range.clone()]) };
        Some(&self.text[slots[2 * index]?..slots[2 * index + 1]?])
    }
}

fn lazy_dfa(nfa: NFA, kind: MatchKind) -> DFA {
    let config = DFA::config().match_kind(kind).unicode_word_boundary(true);
    let config = config.cache_capacity(SQL_VALUE_BYTES_MAX).skip_cache_capacity_check(true);
    DFA::builder().configure(config).build_from_nfa(nfa).expect("with these settings, each NFA has one")
}

/// The number of bytes before the last point where the DFA has a match. It sees that one byte later, so `bytes` ends
/// with the byte after the searched ones, or with none at the edge of the text.
fn scan(
    dfa: &DFA,
    cache: &mut Cache,
    mut state: LazyStateID,
    bytes: impl Iterator<Item = Option<u8>>,
    faults: &mut Faults,
) -> Result<Option<usize>, Stop> {
    let mut length = None;
    let mut counted = built_bytes(cache);
    for (index, byte) in bytes.enumerate() {
        let next = match byte {
            Some(byte) => dfa.next_state(cache, state, byte),
            None => dfa.next_eoi_state(cache, state),
        };
        state = next.or(Err(Stop::GaveUp))?;
        if state.is_match() {
            length = Some(index);
        } else if state.is_dead() || state.is_quit() {
            break;
        }
        if (index + 1).is_multiple_of(CHUNK_BYTES) {
            count_work(CHUNK_BYTES, cache, &mut counted, faults)?;
        }
    }
    count_work(0, cache, &mut counted, faults)?;
    if state.is_quit() { Err(Stop::GaveUp) } else { Ok(length) }
}

/// Counts bytes that were read, and the states that were built since `counted`.
fn count_work(read_bytes: usize, cache: &Cache, counted: &mut usize, faults: &mut Faults) -> Result<(), Stop> {
    let before = mem::replace(counted, built_bytes(cache));
    faults.spend(READ_WORK_BYTES * read_bytes + STATE_WORK_BYTES * counted.saturating_sub(before)).map_err(Stop::Failed)
}

/// The memory of all states that were ever built. A cache is cleared when it is full.
fn built_bytes(cache: &Cache) -> usize {
    cache.clear_count() * SQL_VALUE_BYTES_MAX + cache.memory_usage()
}

#[cfg(test)]
mod tests {
    use levada_model::Timestamp;
    use proptest::test_runner::TestRunner;

    use super::*;

    #[test]
    fn matches_and_groups_are_those_of_the_crate_regex() {
        let part = r"(a|b|é|\.|\[ab]| |\\b|\\B|\^|\$|\(a\|ab\)|\(b\|\)|\(é\*\?\)|\(\?m:\^\)|\(\(a\)\|b\))(|||\*|\+|\?|\*\?|\{1,2})";
        let inputs = (format!(r"({part}){{0,4}}(\|({part}){{1,2}})?"), "[abé \n]{0,12}");
        let inputs = (inputs.0.as_str(), inputs.1);
        let result = TestRunner::deterministic().run(&inputs, |(pattern, text)| {
            let own = Regex::new(&pattern).expect("valid");
            let library = regex::Regex::new(&pattern).expect("valid");
            for count in [1, own.group_count()] {
                let mut matches = own.matches(&text, count > 1);
                let mut faults = Faults::new(Timestamp(0));
                for expected in library.captures_iter(&text) {
                    let found = matches.next(&mut faults).expect("little work").expect("a match");
                    assert_eq!(found.range, expected.get_match().range());
                    (0..count).for_each(|at| assert_eq!(found.group(at), expected.get(at).map(|group| group.as_str())));
                }
                assert!(matches.next(&mut faults).expect("little work").is_none());
            }
            Ok(())
        });
        result.expect("no difference");
    }
}
