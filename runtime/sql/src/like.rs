//! The patterns of `LIKE`: `%` is any text, and `_` one character. Case counts.

use std::mem;

use levada_model::cancellation_point;

use crate::faults::Faults;
use crate::value::Failure;

/// The number of character comparisons that count as one byte of the work for a record.
const COMPARISONS_PER_BYTE: usize = 4;

/// A pattern, divided at each `%`.
pub(crate) struct LikePattern(Vec<PatternSegment>);

#[derive(Default)]
struct PatternSegment {
    text: String,
    /// The positions in `text` of each `_` that is not escaped.
    wildcards: Vec<usize>,
}

impl LikePattern {
    pub(crate) fn new(pattern: &str, escape: Option<char>) -> Result<Self, Failure> {
        let mut parts = Vec::new();
        let mut part = PatternSegment::default();
        let mut chars = pattern.chars();
        while let Some(char) = chars.next() {
            match char {
                _ if Some(char) == escape => {
                    part.text.push(chars.next().ok_or(Failure::Invalid("the pattern ends with its escape character"))?);
                }
                '%' => parts.push(mem::take(&mut part)),
                _ => {
                    if char == '_' {
                        part.wildcards.push(part.text.len());
                    }
                    part.text.push(char);
                }
            }
        }
        parts.push(part);
        Ok(Self(parts))
    }

    pub(crate) fn matches(&self, text: &str, faults: &mut Faults) -> Result<bool, Failure> {
        faults.spend(self.0.len())?;
        let [first, middle @ .., last] = &self.0[..] else { return Ok(self.0[0].strip(text) == Some("")) };
        let Some(mut rest) = first.strip(text) else { return Ok(false) };
        // The earliest place of each part leaves the most text for the later ones.
        for part in middle {
            let Some(after) = part.find(rest, faults)? else { return Ok(false) };
            rest = after;
        }
        let start = rest.char_indices().rev().take(last.text.chars().count()).last().map_or(rest.len(), |(at, _)| at);
        Ok(last.strip(&rest[start..]).is_some())
    }
}

impl PatternSegment {
    /// The rest of a text that begins with this part.
    fn strip<'a>(&self, mut text: &'a str) -> Option<&'a str> {
        let mut start = 0;
        for wildcard in &self.wildcards {
            let mut chars = text.strip_prefix(&self.text[start..*wildcard])?.chars();
            chars.next()?;
            (text, start) = (chars.as_str(), wildcard + 1);
        }
        text.strip_prefix(&self.text[start..])
    }

    /// The text after the first place of this part.
    fn find<'a>(&self, text: &'a str, faults: &mut Faults) -> Result<Option<&'a str>, Failure> {
        if self.wildcards.is_empty() {
            return Ok(text.split_once(&self.text).map(|(_, after)| after));
        }
        faults.spend(text.len().saturating_mul(self.text.len()) / COMPARISONS_PER_BYTE)?;
        Ok(text.char_indices().inspect(|_| cancellation_point()).find_map(|(at, _)| self.strip(&text[at..])))
    }
}
