//! Runs a pattern by backtracking, and counts each step.
//!
//! Without references such as `\1`, a fork that has failed at a position fails there again. So it is tried once, and
//! `(a+)+$` takes linear time. With references, the texts of the groups count too, and only the limit of steps bounds
//! the work.

use std::collections::HashSet;

use super::Uncheckable;
use super::syntax::{Assertion, Class, LINE_ENDS, Syntax, Term};
use crate::json_schema::steps::{Exhausted, Steps};

/// The maximum number of forks and captures that one match remembers.
const REMEMBERED_MAX: usize = 2 << 20;

pub(in crate::json_schema) struct Program {
    code: Vec<Instruction>,
    classes: Vec<Class>,
    /// The positions that a match keeps: the start and the end of each group, and then the start of each loop's round.
    slots: usize,
    has_references: bool,
    pub(super) size_bytes: usize,
}

#[derive(Clone, Copy)]
enum Instruction {
    Class(usize, Direction),
    Assertion(Assertion),
    Reference {
        group: usize,
        ignores_case: bool,
        direction: Direction,
    },
    /// Tries the next instruction and this one. `is_greedy` says that the next one comes first.
    Fork {
        other: usize,
        is_greedy: bool,
    },
    Jump(usize),
    Save(usize),
    Forget(usize),
    /// Fails at the position that this slot has, so that a loop ends when its body is empty.
    Progress(usize),
    /// The instructions up to `after` must match here, or must not.
    Look {
        is_negated: bool,
        after: usize,
    },
    Match,
}

/// The direction of matching. A lookbehind matches its pattern backwards.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Forward,
    Backward,
}

struct Run<'a> {
    program: &'a Program,
    text: &'a str,
    steps: &'a mut Steps,
    slots: Vec<Option<usize>>,
    /// Each changed slot with its old value.
    changes: Vec<(usize, Option<usize>)>,
}

impl Program {
    pub(super) fn compile(syntax: Syntax, bytes_max: usize) -> Result<Self, Uncheckable> {
        let Syntax { root, classes, groups, has_references, size_bytes } = syntax;
        let mut program = Self { code: Vec::new(), classes, slots: 2 * groups, has_references, size_bytes };
        program.emit(&root, Direction::Forward, bytes_max)?;
        program.code.push(Instruction::Match);
        Ok(program)
    }

    pub(super) fn is_match(&self, text: &str, steps: &mut Steps) -> Result<bool, Exhausted> {
        let slots = vec![None; if self.has_references { self.slots } else { 0 }];
        steps.spend(slots.len())?;
        let mut run = Run { program: self, text, steps, slots, changes: Vec::new() };
        let mut tried = HashSet::new();
        let is_anchored = matches!(self.code[0], Instruction::Assertion(Assertion::Start));
        for start in (0..=if is_anchored { 0 } else { text.len() }).filter(|at| text.is_char_boundary(*at)) {
            if run.matches(0, start, &mut tried)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn emit(&mut self, term: &Term, direction: Direction, bytes_max: usize) -> Result<(), Uncheckable> {
        // A term without instructions counts too, so that the limit also bounds the time.
        self.size_bytes += size_of::<Instruction>();
        if self.size_bytes.max(size_of_val(&self.code[..])) > bytes_max {
            return Err(Uncheckable::TooLarge);
        }
        match *term {
            Term::Class(class) => self.code.push(Instruction::Class(class, direction)),
            Term::Assertion(assertion) => self.code.push(Instruction::Assertion(assertion)),
            Term::Reference { group, ignores_case } => {
                self.code.push(Instruction::Reference { group, ignores_case, direction });
            }
            Term::Group(group, ref body) => {
                let first = 2 * group + usize::from(direction == Direction::Backward);
                self.push_for_references(Instruction::Save(first));
                self.emit(body, direction, bytes_max)?;
                self.push_for_references(Instruction::Save(first ^ 1));
            }
            Term::Look { is_behind, is_negated, ref body } => {
                let look = self.reserve();
                self.emit(body, if is_behind { Direction::Backward } else { Direction::Forward }, bytes_max)?;
                self.code.push(Instruction::Match);
                self.code[look] = Instruction::Look { is_negated, after: self.code.len() };
            }
            Term::Repeat { min, max, is_greedy, ref groups, ref body } => {
                let slot = self.slots;
                self.slots += 1;
                let mut forks = Vec::new();
                for round in 0..max.unwrap_or(min.saturating_add(1)) {
                    if round >= min {
                        forks.push(self.reserve());
                        self.push_for_references(Instruction::Save(slot));
                    }
                    groups.clone().for_each(|group| self.push_for_references(Instruction::Forget(group)));
                    self.emit(body, direction, bytes_max)?;
                    if round >= min {
                        self.push_for_references(Instruction::Progress(slot));
                    }
                }
                if max.is_none() {
                    self.code.push(Instruction::Jump(forks[0]));
                }
                for fork in forks {
                    self.code[fork] = Instruction::Fork { other: self.code.len(), is_greedy };
                }
            }
            Term::Sequence(ref terms) if direction == Direction::Backward => {
                terms.iter().rev().try_for_each(|term| self.emit(term, direction, bytes_max))?;
            }
            Term::Sequence(ref terms) => terms.iter().try_for_each(|term| self.emit(term, direction, bytes_max))?,
            Term::Choice(ref branches) => {
                let (last, others) = branches.split_last().expect("a choice has a branch");
                let mut jumps = Vec::new();
                for branch in others {
                    let fork = self.reserve();
                    self.emit(branch, direction, bytes_max)?;
                    jumps.push(self.reserve());
                    self.code[fork] = Instruction::Fork { other: self.code.len(), is_greedy: true };
                }
                self.emit(last, direction, bytes_max)?;
                for jump in jumps {
                    self.code[jump] = Instruction::Jump(self.code.len());
                }
            }
        }
        Ok(())
    }

    /// Adds a placeholder for an instruction whose target is not known yet.
    fn reserve(&mut self) -> usize {
        self.size_bytes += size_of::<Instruction>();
        self.code.push(Instruction::Match);
        self.code.len() - 1
    }

    fn push_for_references(&mut self, instruction: Instruction) {
        if self.has_references {
            self.size_bytes += size_of::<Instruction>();
            self.code.push(instruction);
        }
    }
}

impl Run<'_> {
    /// Whether the instructions from `first` on match at `start`. After a failure, the slots are as before.
    fn matches(&mut self, first: usize, start: usize, tried: &mut HashSet<(usize, usize)>) -> Result<bool, Exhausted> {
        let changed = self.changes.len();
        let mut waiting = vec![(first, start, changed)];
        while let Some((mut index, mut at, changed)) = waiting.pop() {
            self.undo(changed);
            loop {
                self.steps.spend(1)?;
                if waiting.len().max(tried.len()).max(self.changes.len()) > REMEMBERED_MAX {
                    return Err(Exhausted);
                }
                let instruction = self.program.code[index];
                index += 1;
                match instruction {
                    Instruction::Class(class, direction) => match step(self.text, at, direction) {
                        Some((char, next)) if has(&self.program.classes[class], char) => at = next,
                        _ => break,
                    },
                    Instruction::Assertion(assertion) if assertion_holds(self.text, at, assertion) => {}
                    Instruction::Assertion(_) => break,
                    Instruction::Reference { group, ignores_case, direction } => {
                        let Some(next) = self.after_reference(group, at, ignores_case, direction)? else { break };
                        at = next;
                    }
                    Instruction::Fork { .. } if !self.program.has_references && !tried.insert((index, at)) => break,
                    Instruction::Fork { other, is_greedy: true } => waiting.push((other, at, self.changes.len())),
                    Instruction::Fork { other, is_greedy: false } => {
                        waiting.push((index, at, self.changes.len()));
                        index = other;
                    }
                    Instruction::Jump(target) => index = target,
                    Instruction::Save(slot) => self.set(slot, Some(at)),
                    Instruction::Forget(group) => (2 * group..2 * group + 2).for_each(|slot| self.set(slot, None)),
                    Instruction::Progress(slot) if self.slots[slot] == Some(at) => break,
                    Instruction::Progress(_) => {}
                    Instruction::Look { is_negated, after } => {
                        if self.matches(index, at, &mut HashSet::new())? == is_negated {
                            break;
                        }
                        index = after;
                    }
                    Instruction::Match => return Ok(true),
                }
            }
        }
        self.undo(changed);
        Ok(false)
    }

    /// The position after a copy of the group's text. A group without a text is empty.
    fn after_reference(
        &mut self,
        group: usize,
        at: usize,
        ignores_case: bool,
        direction: Direction,
    ) -> Result<Option<usize>, Exhausted> {
        let [Some(start), Some(end)] = self.slots[2 * group..2 * group + 2] else { return Ok(Some(at)) };
        let wanted = &self.text[start..end];
        let mut within = if direction == Direction::Forward { 0 } else { wanted.len() };
        let mut at = at;
        while let Some((char, next_within)) = step(wanted, within, direction) {
            self.steps.spend(1)?;
            match step(self.text, at, direction) {
                Some((found, next)) if found == char || ignores_case && cases(found).any(|case| case == char) => {
                    at = next
                }
                _ => return Ok(None),
            }
            within = next_within;
        }
        Ok(Some(at))
    }

    fn set(&mut self, slot: usize, position: Option<usize>) {
        self.changes.push((slot, std::mem::replace(&mut self.slots[slot], position)));
    }

    /// Takes back all but the first `kept` changes.
    fn undo(&mut self, kept: usize) {
        for (slot, old) in self.changes.drain(kept..).rev() {
            self.slots[slot] = old;
        }
    }
}

/// The next character in this direction, and the position beyond it.
fn step(text: &str, at: usize, direction: Direction) -> Option<(char, usize)> {
    match direction {
        Direction::Forward => text[at..].chars().next().map(|char| (char, at + char.len_utf8())),
        Direction::Backward => text[..at].char_indices().next_back().map(|(start, char)| (char, start)),
    }
}

fn assertion_holds(text: &str, at: usize, assertion: Assertion) -> bool {
    let (before, after) = text.split_at(at);
    match assertion {
        Assertion::Start => before.is_empty(),
        Assertion::End => after.is_empty(),
        Assertion::LineStart => before.is_empty() || before.ends_with(LINE_ENDS),
        Assertion::LineEnd => after.is_empty() || after.starts_with(LINE_ENDS),
        Assertion::Boundary => before.ends_with(is_in_word) != after.starts_with(is_in_word),
        Assertion::NoBoundary => before.ends_with(is_in_word) == after.starts_with(is_in_word),
    }
}

fn is_in_word(char: char) -> bool {
    char.is_ascii_alphanumeric() || char == '_'
}

fn has(class: &Class, char: char) -> bool {
    let is_listed = lists(class, char) || class.ignores_case && cases(char).any(|case| lists(class, case));
    is_listed != class.is_negated
}

fn lists(class: &Class, char: char) -> bool {
    let ranges = class.chars.ranges();
    ranges.get(ranges.partition_point(|range| range.end() < char)).is_some_and(|range| range.start() <= char)
}

/// The lower and the upper case of a character, where they are one character.
fn cases(char: char) -> impl Iterator<Item = char> {
    [only(char.to_lowercase()), only(char.to_uppercase())].into_iter().flatten()
}

fn only(mut chars: impl ExactSizeIterator<Item = char>) -> Option<char> {
    if chars.len() == 1 { chars.next() } else { None }
}
