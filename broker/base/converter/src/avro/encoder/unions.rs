//! The choice of a union's branch, which the JSON of its value does not name.

use std::borrow::Cow;

use levada_model::{cancellation_point, json, varint};

use super::stored::{Past, Stored};
use super::{Doubt, Encoder, Form, Rounding, Tally};
use crate::avro::types::{JsonKind, Type, Union};
use crate::error::Mismatch;
use crate::names::split_name;
use crate::types::Input;

/// An abandoned branch costs one step, and one more step for each multiple of this number of bytes.
const BYTES_PER_STEP: usize = 256;

/// One way to encode the value of a union.
struct Candidate<'j> {
    index: usize,
    json: &'j str,
    /// The name of the branch, if it wraps the value.
    wrapper: Option<Cow<'j, str>>,
    /// Whether no other branch is tried if this one fits.
    is_final: bool,
}

/// How well a branch fits; less is better. First whether it adds a field that a decoded value would have had.
type Fit = (bool, Rounding);

impl<'a> Encoder<'a> {
    pub(super) fn branch(
        &mut self,
        union: &Union,
        index: usize,
        json: &str,
        stored: Option<Stored<'a>>,
        depth: usize,
    ) -> Result<(), Mismatch> {
        varint::put_signed(self.out, index as i64);
        self.stored = stored;
        self.value(union.branches[index], json, depth)
    }

    /// Takes the branch that the value had. Otherwise takes the first one that fits without rounding, or else the first
    /// one that rounds least. If the value has lost its branch, all are tried, and a tie is a doubt. If none fits, the
    /// error is that of the branch that wraps the value, or of the one that read most of it.
    pub(super) fn choose_branch(
        &mut self,
        expected: &Type,
        union: &Union,
        json: &str,
        mut stored: Option<Stored<'a>>,
        depth: usize,
    ) -> Result<(), Mismatch> {
        let kind = JsonKind::of(json);
        let bare = &union.candidates[kind as usize];
        let past =
            if bare.len() > 1 && self.form != Form::Default { self.history.past_of(json, stored) } else { Past::New };
        // A map or a record can look like a wrapped value. REST Proxy's producers mean the wrapped one.
        let is_wrapped_first = self.form == Form::Input(Input::RestProxy);
        let mut first = if is_wrapped_first { self.unwrap(union, json) } else { None };
        if let Past::Branch(label, known) = past {
            stored = known;
            // As in Avro's resolution of schemas, a type may get another namespace.
            let index = self.find_branch(union, label).or_else(|| self.find_branch(union, split_name(label).1));
            first = index.map(|index| Candidate { index, json, wrapper: None, is_final: kind != JsonKind::Number });
        }
        let tries_all = kind != JsonKind::Number && !matches!(past, Past::New);
        let mut may_be_wrapped = !is_wrapped_first && self.form != Form::Default;
        let had_choice = self.has_choice;
        let ignored_surplus = self.ignores_surplus;
        self.has_choice |= bare.len() > 1;

        let start = self.out.len();
        let before = self.tally;
        let mut best: Option<(Fit, Tally)> = None;
        let mut is_tie = false;
        let mut nearest: Option<(usize, Mismatch)> = None;
        let mut bare = bare.iter().map(|index| Candidate { index: *index, json, wrapper: None, is_final: false });
        while (tries_all || best.is_none_or(|(fit, _)| fit.1 > Rounding::Exact)) && self.steps <= self.steps_max {
            cancellation_point();
            let mut candidate = first.take().or_else(|| bare.next());
            if candidate.is_none() && best.is_none() && std::mem::take(&mut may_be_wrapped) {
                candidate = self.unwrap(union, json);
            }
            let Some(Candidate { index, json, wrapper, is_final }) = candidate else { break };
            // The bytes of the best branch stay before those of this attempt.
            let attempt = self.out.len();
            self.tally = Tally { rounding: Rounding::Exact, ..before };
            // A surplus member of a bare value can be the name of another branch.
            self.ignores_surplus = is_wrapped_first && wrapper.is_some();
            let result = self.branch(union, index, json, stored, depth);
            let read_bytes = self.tally.read_bytes - before.read_bytes;
            let fit = (tries_all && self.tally.defaults > before.defaults, self.tally.rounding);
            match result {
                Ok(()) if best.is_none_or(|(best, _)| fit < best) => {
                    self.out.drain(start..attempt);
                    best = Some((fit, self.tally));
                    is_tie = false;
                    if is_final {
                        break;
                    }
                    continue;
                }
                Ok(()) => is_tie |= tries_all && best.is_some_and(|(best, _)| fit == best),
                Err(mismatch) => match wrapper {
                    Some(name) => nearest = Some((usize::MAX, mismatch.within(name))),
                    None if nearest.as_ref().is_some_and(|(most, _)| *most >= read_bytes) => (),
                    None => nearest = Some((read_bytes, mismatch)),
                },
            }
            // A long decimal is short as JSON, and slow.
            self.steps += 1 + (read_bytes + 16 * (self.out.len() - attempt)) / BYTES_PER_STEP;
            self.out.truncate(attempt);
        }
        self.has_choice = had_choice;
        self.ignores_surplus = ignored_surplus;

        if self.steps > self.steps_max {
            return Err(self.too_many_steps());
        }
        let Some((_, best)) = best else {
            return Err(nearest.map_or_else(|| self.unexpected(expected, json), |(_, mismatch)| mismatch));
        };
        self.tally = Tally { rounding: best.rounding.max(before.rounding), ..best };
        if is_tie {
            self.note_doubt(json, Doubt::Branch);
        }
        Ok(())
    }

    /// The branch and the value of an object like `{"string": "a"}`.
    fn unwrap<'j>(&mut self, union: &Union, json: &'j str) -> Option<Candidate<'j>> {
        let mut members = json::members(json);
        let (name, json) = members.next()?;
        if members.next().is_some() {
            return None;
        }
        Some(Candidate { index: self.find_branch(union, &name)?, json, wrapper: Some(name), is_final: true })
    }

    /// Finds a branch by its name, which may lack the namespace.
    fn find_branch(&mut self, union: &Union, name: &str) -> Option<usize> {
        union.indexes.get(name).copied().or_else(|| {
            self.steps += union.branches.len() / 16;
            union.branches.iter().position(|id| split_name(self.types[*id].label()).1 == name)
        })
    }

    #[cold]
    fn too_many_steps(&self) -> Mismatch {
        let remedy = r#"name the branches, as in {"shop.Order": {…}}, or write a simpler value"#;
        Mismatch::new(format!("the unions need more than {} steps: {remedy}", self.steps_max))
    }
}
