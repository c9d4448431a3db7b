//! A join that gives a row for each two partners. It keeps the side that ends first, and lets the rows of the other
//! side pass.

use std::collections::VecDeque;

use levada_api::JoinKindWord;

use super::index::Key;
use super::kept_rows::{KeptRows, RowRef};
use super::partners::{Decoded, Partners};
use super::{JoinKey, JoinTime, LEFT, OnceJoin, PairRules, RIGHT, side_to_read};
use crate::error::SqlError;
use crate::once::{OnceRow, Operator, Step};

pub(super) struct Pairs {
    rules: PairRules,
    partners: Partners,
    /// The key for [`JoinKey::Compared`].
    compared: Key,
    /// The rows that each side gave before one of them ended.
    rows: [KeptRows; 2],
    /// The side that has ended first.
    kept: Option<usize>,
    /// How many of the other side's `rows` have passed.
    passed: usize,
    probe: Probe,
    /// Whether each kept row has found a partner.
    has_partner: Vec<bool>,
    /// The number of kept rows that the final pass has checked for a partner.
    finished: usize,
    /// A buffer for keys.
    text: Vec<u8>,
}

/// How far the row is that passes. Its pairs may need several steps.
#[derive(Default)]
struct Probe {
    compared: usize,
    has_partner: bool,
}

impl Pairs {
    pub(super) fn new(plan: &OnceJoin, rules: PairRules) -> Result<Self, SqlError> {
        let mut partners = Partners::new(plan, &[], rules.within_ms)?;
        Ok(Self {
            rules,
            compared: partners.bind_key(&plan.keys)?,
            partners,
            rows: Default::default(),
            kept: None,
            passed: 0,
            probe: Probe::default(),
            has_partner: Vec::new(),
            finished: 0,
            text: Vec::new(),
        })
    }

    fn keep(&mut self, side: usize, step: &mut Step<'_>) -> Result<(), SqlError> {
        for row in (0..self.rows[side].len()).map(|index| self.rows[side].get(index)) {
            step.begin();
            let values = self.partners.decode(side, row, step.faults);
            self.partners.add(side, Decoded { ms: row.time.0, values: &values }, &mut self.text, step.faults);
            step.check_size()?;
        }
        self.partners.sort();
        self.has_partner = vec![false; self.rows[side].len()];
        self.kept = Some(side);
        Ok(())
    }

    /// Gives the next pairs of a row of the side that is not kept. Returns whether it has finished with the row.
    fn pass(&mut self, side: usize, row: RowRef<'_>, step: &mut Step<'_>) -> Result<bool, SqlError> {
        step.begin();
        let values = self.partners.decode(side, row, step.faults);
        let found = self.partners.find(side, Decoded { ms: row.time.0, values: &values }, &mut self.text, step.faults);
        if self.rules.key == JoinKey::Compared && !found.is_empty() {
            self.compared.write(side, &values, &mut self.text, step.faults);
        }
        for index in &found[self.probe.compared..] {
            if !step.has_room() {
                return Ok(false);
            }
            self.probe.compared += 1;
            let kept = self.rows[1 - side].get(*index as usize);
            let [left, right] = if side == LEFT { [row, kept] } else { [kept, row] };
            if self.rules.are_near(left, right) && self.partners.accepts(side, &values, *index, step)? {
                let time = match self.rules.time {
                    JoinTime::Left => left.time,
                    JoinTime::Right => right.time,
                    JoinTime::Later => left.time.max(right.time),
                };
                let key = match self.rules.key {
                    JoinKey::Left => left.key,
                    JoinKey::Right => right.key,
                    JoinKey::Compared => Some(&self.text[..]),
                };
                step.give_joined(time, key, left.value, right.value);
                self.probe.has_partner = true;
                self.has_partner[*index as usize] = true;
            }
        }
        if !std::mem::take(&mut self.probe).has_partner && self.rules.keeps(side) {
            self.give_alone(side, row, step);
        }
        Ok(true)
    }

    fn give_alone(&self, side: usize, row: RowRef<'_>, step: &mut Step<'_>) {
        let mut text = Vec::new();
        let key = if self.rules.key == JoinKey::Compared {
            let values = self.partners.decode(side, row, step.faults);
            self.compared.write(side, &values, &mut text, step.faults).then_some(&text[..])
        } else {
            row.key
        };
        step.give_joined(row.time, key, row.value, b"{}");
    }

    /// Lets the rows pass that have come before the other side had ended.
    fn pass_early_rows(&mut self, side: usize, step: &mut Step<'_>) -> Result<(), SqlError> {
        let rows = std::mem::take(&mut self.rows[side]);
        while self.passed < rows.len() && step.has_room() {
            self.passed += usize::from(self.pass(side, rows.get(self.passed), step)?);
            step.check_size()?;
        }
        if self.passed < rows.len() {
            self.rows[side] = rows;
        }
        Ok(())
    }

    /// Whether the other side can give no row, because the kept side has none.
    fn is_empty(&self, kept: usize) -> bool {
        self.has_partner.is_empty() && !self.rules.keeps(1 - kept)
    }
}

impl Operator for Pairs {
    fn next_input(&self, has_ended: [bool; 2]) -> Option<usize> {
        match self.kept {
            None if has_ended.contains(&true) => None,
            None => Some(side_to_read(self.rows.each_ref().map(KeptRows::memory_bytes))),
            Some(kept) if self.rows[1 - kept].len() > 0 || has_ended[1 - kept] || self.is_empty(kept) => None,
            Some(kept) => Some(1 - kept),
        }
    }

    fn add(&mut self, side: usize, rows: &mut VecDeque<OnceRow>, step: &mut Step<'_>) -> Result<(), SqlError> {
        let row = RowRef::of(&rows[0]);
        if self.kept.is_none() {
            levada_model::cancellation_point();
            let needs_key = matches!((self.rules.key, side), (JoinKey::Left, LEFT) | (JoinKey::Right, RIGHT));
            self.rows[side].push(if needs_key || self.rules.keeps(side) { row } else { RowRef { key: None, ..row } });
        } else if !self.pass(side, row, step)? {
            return Ok(());
        }
        rows.pop_front();
        Ok(())
    }

    fn proceed(&mut self, step: &mut Step<'_>) -> Result<bool, SqlError> {
        let Some(kept) = self.kept else {
            return self.keep(if step.has_ended[RIGHT] { RIGHT } else { LEFT }, step).and(Ok(false));
        };
        if self.rows[1 - kept].len() > 0 {
            return self.pass_early_rows(1 - kept, step).and(Ok(false));
        }
        if !self.rules.keeps(kept) {
            self.finished = self.has_partner.len();
        }
        while self.finished < self.has_partner.len() && step.has_room() {
            if !self.has_partner[self.finished] {
                self.give_alone(kept, self.rows[kept].get(self.finished), step);
            }
            self.finished += 1;
        }
        if self.finished < self.has_partner.len() {
            return Ok(false);
        }
        self.rows = Default::default();
        self.partners.clear();
        Ok(true)
    }

    fn memory_bytes(&self) -> usize {
        self.rows.iter().map(KeptRows::memory_bytes).sum::<usize>()
            + self.partners.memory_bytes()
            + self.has_partner.len()
    }

    fn remedy(&self) -> &'static str {
        "a join keeps its smaller side, so select fewer of its columns, let fewer of its rows pass WHERE"
    }
}

impl PairRules {
    /// Whether the rows of a side stay without a partner.
    fn keeps(self, side: usize) -> bool {
        matches!((self.kind, side), (JoinKindWord::Full, _) | (JoinKindWord::Left, LEFT) | (JoinKindWord::Right, RIGHT))
    }

    fn are_near(self, left: RowRef<'_>, right: RowRef<'_>) -> bool {
        self.within_ms.is_none_or(|(before_ms, after_ms)| {
            left.time.0.abs_diff(right.time.0) <= if right.time < left.time { before_ms } else { after_ms }
        })
    }
}
