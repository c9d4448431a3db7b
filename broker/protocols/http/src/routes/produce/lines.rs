//! Splits a stream of bytes into lines, without copying those that come in one piece, and without keeping those that
//! are too long. In concatenated JSON, each object counts as a line.

use bytes::{Buf, Bytes, BytesMut};
use levada_input_formats::Nesting;
use levada_model::Unmarked as _;

/// One line, numbered from 1 as the stream has them (empty ones are counted too).
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(super) number: u64,
    /// The line's bytes without the line break; `None` if the line was too long.
    pub(crate) text: Option<Bytes>,
}

/// Where a line ends.
#[derive(Debug)]
pub(crate) enum Boundary {
    LineBreak,
    /// A line ends after the last bracket of a JSON object or array, and at a line break outside of one.
    JsonEnd(Nesting),
}

impl Boundary {
    /// Passes the bytes up to the next end. Returns how many of them belong to the line, and how many follow it as a
    /// separator.
    fn find(&mut self, bytes: &[u8]) -> Option<(usize, usize)> {
        let Self::JsonEnd(nesting) = self else { return memchr::memchr(b'\n', bytes).map(|at| (at, 1)) };
        let at = bytes.iter().position(|byte| nesting.ends_value(*byte))?;
        *nesting = Nesting::default();
        Some(if bytes[at] == b'\n' { (at, 1) } else { (at + 1, 0) })
    }
}

/// Splits pieces into lines. Keeps the last piece and at most one unfinished line.
#[derive(Debug)]
pub(super) struct LineSplitter {
    line_bytes_max: usize,
    boundary: Boundary,
    piece: Bytes,
    unfinished: BytesMut,
    too_long: bool,
    number: u64,
}

impl LineSplitter {
    /// Keeps lines of at most `line_bytes_max` bytes.
    pub(super) fn new(line_bytes_max: usize, boundary: Boundary) -> Self {
        Self { line_bytes_max, boundary, piece: Bytes::new(), unfinished: BytesMut::new(), too_long: false, number: 0 }
    }

    /// Adds the next bytes.
    ///
    /// # Panics
    /// When [`next_line`](Self::next_line) has not returned none since the last call.
    pub(super) fn push(&mut self, piece: Bytes) {
        assert!(self.piece.is_empty(), "all lines are read before more is pushed");
        self.piece = piece;
    }

    /// The next whole line that is not empty; none if more bytes are needed.
    pub(super) fn next_line(&mut self) -> Option<Line> {
        while let Some((at, separator)) = self.boundary.find(&self.piece) {
            let end = self.piece.split_to(at);
            self.piece.advance(separator);
            let line = self.complete(end);
            if line.is_some() {
                return line;
            }
        }
        let rest = std::mem::take(&mut self.piece);
        self.keep(&rest);
        None
    }

    /// The bytes so far of a line that has not ended.
    pub(super) fn unfinished_bytes(&self) -> usize {
        self.unfinished.len()
    }

    /// The last line of a stream that does not end with a line break.
    pub(super) fn last_line(&mut self) -> Option<Line> {
        assert!(self.piece.is_empty(), "all lines are read before the end");
        self.complete(Bytes::new())
    }

    fn complete(&mut self, end: Bytes) -> Option<Line> {
        self.number += 1;
        let text = if self.unfinished.is_empty() && !self.too_long && end.len() <= self.line_bytes_max {
            Some(end)
        } else {
            self.keep(&end);
            let whole = std::mem::take(&mut self.unfinished).freeze();
            (!std::mem::take(&mut self.too_long)).then_some(whole)
        };
        let is_blank = text.as_ref().is_some_and(|text| text.unmarked().trim_ascii().is_empty());
        (!is_blank).then_some(Line { number: self.number, text })
    }

    fn keep(&mut self, bytes: &[u8]) {
        if self.too_long || self.unfinished.len() + bytes.len() > self.line_bytes_max {
            self.too_long = true;
            self.unfinished = BytesMut::new();
        } else {
            self.unfinished.extend_from_slice(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn split(pieces: &[&[u8]], line_bytes_max: usize) -> Vec<(u64, Option<Vec<u8>>)> {
        split_with(LineSplitter::new(line_bytes_max, Boundary::LineBreak), pieces)
    }

    fn split_with(mut splitter: LineSplitter, pieces: &[&[u8]]) -> Vec<(u64, Option<Vec<u8>>)> {
        let mut lines = Vec::new();
        for piece in pieces {
            splitter.push(Bytes::copy_from_slice(piece));
            lines.extend(std::iter::from_fn(|| splitter.next_line()));
        }
        lines.extend(splitter.last_line());
        lines.into_iter().map(|line| (line.number, line.text.map(|text| text.to_vec()))).collect()
    }

    fn kept(number: u64, text: &str) -> (u64, Option<Vec<u8>>) {
        (number, Some(text.as_bytes().to_vec()))
    }

    #[test]
    fn empty_lines_are_counted_and_skipped_and_the_last_needs_no_line_break() {
        assert_eq!(split(&[b"a\n\n \r\nb\r\nc"], 10), [kept(1, "a"), kept(4, "b\r"), kept(5, "c")]);
        assert_eq!(split(&[b"a\n"], 10), [kept(1, "a")]);
        assert_eq!(split(&[], 10), []);
    }

    #[test]
    fn a_line_that_is_too_long_is_reported_alone_and_never_kept() {
        let mut splitter = LineSplitter::new(4, Boundary::LineBreak);
        for _ in 0..100 {
            splitter.push(Bytes::from_static(b"xxx"));
            assert_eq!(splitter.next_line(), None);
            assert!(splitter.unfinished.len() <= 4);
        }
        splitter.push(Bytes::from_static(b"x\nabcd\n"));
        assert_eq!(splitter.next_line(), Some(Line { number: 1, text: None }));
        assert_eq!(splitter.next_line(), Some(Line { number: 2, text: Some(Bytes::from_static(b"abcd")) }));
        assert_eq!(split(&[b"abcde\nab", b"cde\nabcd"], 4), [(1, None), (2, None), kept(3, "abcd")]);
    }

    #[test]
    fn concatenated_json_ends_at_the_same_places_wherever_the_stream_is_cut() {
        let parts = [
            r#"{"a":"}\"{\\"}"#,
            " {\n\"b\": [{}]\r\n}",
            "[1]",
            "word\n",
            "{\"open:1}\n",
            "{\"too long\":\"0123456789\"}",
            "{}",
            "{",
        ];
        let text = parts.concat();
        let expected = parts.map(|part| (part.len() <= 20).then(|| part.trim_end_matches('\n').as_bytes().to_vec()));
        for at in 0..=text.len() {
            let splitter = LineSplitter::new(20, Boundary::JsonEnd(Nesting::default()));
            let lines = split_with(splitter, &[&text.as_bytes()[..at], &text.as_bytes()[at..]]);
            assert_eq!(lines.into_iter().map(|(_, text)| text).collect::<Vec<_>>(), expected, "cut at {at}");
        }
    }

    proptest! {
        #[test]
        fn lines_do_not_depend_on_the_pieces_of_the_stream(
            text in "[ab\n ]{0,60}",
            cuts in prop::collection::vec(0_usize..60, 0..6),
            line_bytes_max in 1_usize..8,
        ) {
            let mut cuts: Vec<usize> = cuts.into_iter().map(|at| at.min(text.len())).collect();
            cuts.sort_unstable();
            let mut pieces = Vec::new();
            let mut from = 0;
            for at in cuts.into_iter().chain([text.len()]) {
                pieces.push(&text.as_bytes()[from..at]);
                from = at;
            }
            let expected: Vec<_> = (1_u64..)
                .zip(text.split('\n'))
                .filter(|(_, line)| line.len() > line_bytes_max || !line.trim_ascii().is_empty())
                .map(|(number, line)| (number, (line.len() <= line_bytes_max).then(|| line.as_bytes().to_vec())))
                .collect();
            prop_assert_eq!(split(&pieces, line_bytes_max), expected);
        }
    }
}
