//! Parses a regular expression as ECMA-262 has it, with the older forms of its annex B.1.2. It also knows `\p{L}` and
//! `\u{1F600}`, which need the flag `u` there, and the `(?i)` of other languages.
//!
//! The file is long because it is one recursive parser for the whole grammar.

use std::ops::Range;

use regex_syntax::hir::{self, ClassUnicode, ClassUnicodeRange, HirKind};

use super::Uncheckable::{self, Foreign, Invalid, TooLarge};

/// The maximum nesting depth of groups.
const DEPTH_MAX: usize = 64;
const DIGITS: &[(char, char)] = &[('0', '9')];
const WORD: &[(char, char)] = &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')];
pub(super) const LINE_ENDS: [char; 4] = ['\n', '\r', '\u{2028}', '\u{2029}'];
const SPACES: &[(char, char)] = &[
    ('\t', '\r'),
    (' ', ' '),
    ('\u{a0}', '\u{a0}'),
    ('\u{1680}', '\u{1680}'),
    ('\u{2000}', '\u{200a}'),
    ('\u{2028}', '\u{2029}'),
    ('\u{202f}', '\u{202f}'),
    ('\u{205f}', '\u{205f}'),
    ('\u{3000}', '\u{3000}'),
    ('\u{feff}', '\u{feff}'),
];

pub(super) struct Syntax {
    pub(super) root: Term,
    pub(super) classes: Vec<Class>,
    pub(super) groups: usize,
    pub(super) has_references: bool,
    /// The memory of the classes.
    pub(super) size_bytes: usize,
}

pub(super) enum Term {
    /// One character of the class with this index.
    Class(usize),
    Assertion(Assertion),
    /// The text that the group with this index has matched.
    Reference {
        group: usize,
        ignores_case: bool,
    },
    Group(usize, Box<Term>),
    Look {
        is_behind: bool,
        is_negated: bool,
        body: Box<Term>,
    },
    /// A repetition. Each iteration clears the captures of `groups`.
    Repeat {
        min: usize,
        max: Option<usize>,
        is_greedy: bool,
        groups: Range<usize>,
        body: Box<Term>,
    },
    Sequence(Vec<Term>),
    Choice(Vec<Term>),
}

#[derive(Clone, Copy)]
pub(super) enum Assertion {
    Start,
    End,
    LineStart,
    LineEnd,
    Boundary,
    NoBoundary,
}

pub(super) struct Class {
    pub(super) chars: ClassUnicode,
    pub(super) is_negated: bool,
    pub(super) ignores_case: bool,
}

/// What a character or an escape in a class stands for.
enum Member {
    /// A code point. It may be half of a surrogate pair, which no string contains.
    Code(u32),
    Set(ClassUnicode),
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_all: bool,
}

#[derive(Default)]
struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    /// The names of all groups, also of the later ones; empty for a group without a name.
    names: Vec<&'a str>,
    has_names: bool,
    groups: usize,
    has_references: bool,
    classes: Vec<Class>,
    size_bytes: usize,
    bytes_max: usize,
}

pub(super) fn parse(text: &str, bytes_max: usize) -> Result<Syntax, Uncheckable> {
    let names = group_names(text);
    let has_names = names.iter().any(|name| !name.is_empty());
    let mut parser = Parser { rest: text, names, has_names, bytes_max, ..Parser::default() };
    let root = parser.choice(0)?;
    let Parser { rest, classes, groups, has_references, size_bytes, .. } = parser;
    if rest.is_empty() { Ok(Syntax { root, classes, groups, has_references, size_bytes }) } else { Err(Invalid) }
}

impl Parser<'_> {
    fn choice(&mut self, depth: usize) -> Result<Term, Uncheckable> {
        if depth > DEPTH_MAX {
            return Err(TooLarge);
        }
        let mut branches = Vec::new();
        loop {
            let mut terms = Vec::new();
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                let first_group = self.groups;
                let atom = self.atom(depth)?;
                terms.push(self.repeated(atom, first_group)?);
            }
            branches.push(Term::Sequence(terms));
            if !self.take("|") {
                return Ok(Term::Choice(branches));
            }
        }
    }

    fn atom(&mut self, depth: usize) -> Result<Term, Uncheckable> {
        if self.quantifier().is_some() {
            return Err(Invalid);
        }
        let is_multiline = self.flags.is_multiline;
        match self.next()? {
            '^' => Ok(Term::Assertion(if is_multiline { Assertion::LineStart } else { Assertion::Start })),
            '$' => Ok(Term::Assertion(if is_multiline { Assertion::LineEnd } else { Assertion::End })),
            '.' => {
                let ends = if self.flags.dot_matches_all { &[][..] } else { &LINE_ENDS[..] };
                self.add(ends.iter().map(|end| ClassUnicodeRange::new(*end, *end)).collect(), true)
            }
            '(' => self.group(depth),
            '[' => self.class(),
            '\\' => self.escape(),
            literal => self.add(Member::Code(literal.into()).ranges(), false),
        }
    }

    fn repeated(&mut self, atom: Term, first_group: usize) -> Result<Term, Uncheckable> {
        let Some((min, max)) = self.quantifier() else { return Ok(atom) };
        if matches!(atom, Term::Assertion(_) | Term::Look { is_behind: true, .. }) || max.is_some_and(|max| max < min) {
            return Err(Invalid);
        }
        // Java's possessive quantifier.
        if self.take("+") {
            return Err(Foreign);
        }
        Ok(Term::Repeat { min, max, is_greedy: !self.take("?"), groups: first_group..self.groups, body: atom.into() })
    }

    /// A brace that begins no count is a character.
    fn quantifier(&mut self) -> Option<(usize, Option<usize>)> {
        for (symbol, counts) in [("*", (0, None)), ("+", (1, None)), ("?", (0, Some(1)))] {
            if self.take(symbol) {
                return Some(counts);
            }
        }
        let (min, rest) = number(self.rest.strip_prefix('{')?)?;
        let (max, rest) = match rest.strip_prefix(',') {
            Some(rest) => number(rest).map_or((None, rest), |(max, rest)| (Some(max), rest)),
            None => (Some(min), rest),
        };
        self.rest = rest.strip_prefix('}')?;
        Some((min, max))
    }

    fn group(&mut self, depth: usize) -> Result<Term, Uncheckable> {
        let outer = self.flags;
        let look = ["?=", "?!", "?<=", "?<!"].into_iter().find(|start| self.take(start));
        let term = if let Some(start) = look {
            let body = self.choice(depth + 1)?.into();
            Term::Look { is_behind: start.contains('<'), is_negated: start.contains('!'), body }
        } else if self.rest.starts_with("?<") || !self.take("?") {
            if self.take("?<") {
                self.name()?;
            }
            self.groups += 1;
            Term::Group(self.groups - 1, self.choice(depth + 1)?.into())
        } else if self.read_flags()? == ')' {
            // They hold for the rest of the group around.
            return Ok(Term::Sequence(Vec::new()));
        } else {
            self.choice(depth + 1)?
        };
        self.flags = outer;
        if self.take(")") { Ok(term) } else { Err(Invalid) }
    }

    /// Reads flags, and returns the character after them.
    fn read_flags(&mut self) -> Result<char, Uncheckable> {
        if self.rest.starts_with(')') {
            return Err(Invalid);
        }
        let mut is_on = true;
        loop {
            match self.next()? {
                'i' => self.flags.ignores_case = is_on,
                'm' => self.flags.is_multiline = is_on,
                's' => self.flags.dot_matches_all = is_on,
                '-' => is_on = false,
                end @ (':' | ')') => return Ok(end),
                'd' | 'u' | 'U' | 'x' | '>' => return Err(Foreign),
                _ => return Err(Invalid),
            }
        }
    }

    /// Takes a name and its `>`, and returns the index of its group.
    fn name(&mut self) -> Result<usize, Uncheckable> {
        let (name, rest) = self.rest.split_once('>').ok_or(Invalid)?;
        self.rest = rest;
        let is_name = name.chars().all(|char| char.is_alphanumeric() || matches!(char, '_' | '$'));
        if !is_name || !name.starts_with(|char: char| !char.is_ascii_digit()) {
            return Err(Invalid);
        }
        // The search below takes its time.
        self.count(self.names.len())?;
        self.names.iter().position(|own| *own == name).ok_or(Invalid)
    }

    fn escape(&mut self) -> Result<Term, Uncheckable> {
        let group = if self.take("b") {
            return Ok(Term::Assertion(Assertion::Boundary));
        } else if self.take("B") {
            return Ok(Term::Assertion(Assertion::NoBoundary));
        } else if self.has_names && self.take("k") {
            if self.take("<") { self.name()? } else { return Err(Invalid) }
        } else if let Some((number, rest)) = number(self.rest)
            && !self.rest.starts_with('0')
            && number <= self.names.len()
        {
            self.rest = rest;
            number - 1
        } else {
            let member = self.escaped_member(false)?;
            return self.add(member.ranges(), false);
        };
        self.has_references = true;
        Ok(Term::Reference { group, ignores_case: self.flags.ignores_case })
    }

    fn class(&mut self) -> Result<Term, Uncheckable> {
        let is_negated = self.take("^");
        let mut ranges = Vec::new();
        while !self.take("]") {
            let first = self.member()?;
            if self.rest.starts_with("-]") || !self.take("-") {
                ranges.extend(first.ranges());
                continue;
            }
            match (first, self.member()?) {
                (Member::Code(first), Member::Code(last)) if first > last => return Err(Invalid),
                (Member::Code(first), Member::Code(last)) => ranges.extend(range(first, last)),
                // As in `[\w-.]`, the hyphen is then a character.
                (first, last) => {
                    ranges.extend([first, Member::Code('-'.into()), last].into_iter().flat_map(Member::ranges))
                }
            }
        }
        self.add(ranges, is_negated)
    }

    fn member(&mut self) -> Result<Member, Uncheckable> {
        match self.next()? {
            '\\' => self.escaped_member(true),
            literal => Ok(Member::Code(literal.into())),
        }
    }

    fn escaped_member(&mut self, is_in_class: bool) -> Result<Member, Uncheckable> {
        let whole = self.rest;
        let letter = self.next()?;
        let code = match letter {
            'd' | 'D' | 'w' | 'W' | 's' | 'S' | 'p' | 'P' => return self.set(letter).map(Member::Set),
            'b' => 8,
            't' => 9,
            'n' => 10,
            'v' => 11,
            'f' => 12,
            'r' => 13,
            '0'..='7' => {
                let length_max = if letter < '4' { 3 } else { 2 };
                let length = whole.bytes().take(length_max).take_while(|byte| matches!(byte, b'0'..=b'7')).count();
                self.rest = whole;
                self.digits(length, 8).expect("they are digits")
            }
            'c' if self.rest.starts_with(|char: char| {
                char.is_ascii_alphabetic() || is_in_class && (char.is_ascii_digit() || char == '_')
            }) =>
            {
                u32::from(self.next()?) % 32
            }
            'c' => {
                self.rest = whole;
                '\\'.into()
            }
            'x' if self.rest.starts_with('{') => return Err(Foreign),
            'x' => self.digits(2, 16).unwrap_or(letter.into()),
            'u' => self.code_point().unwrap_or(letter.into()),
            'a' | 'A' | 'e' | 'G' | 'h' | 'H' | 'Q' | 'R' | 'V' | 'X' | 'z' | 'Z' => return Err(Foreign),
            _ => letter.into(),
        };
        Ok(Member::Code(code))
    }

    /// The class of an escape such as `\d` or `\P{L}`.
    fn set(&mut self, letter: char) -> Result<ClassUnicode, Uncheckable> {
        let mut set = match letter.to_ascii_lowercase() {
            'd' => class_of(DIGITS),
            'w' => class_of(WORD),
            's' => class_of(SPACES),
            _ => {
                let (name, rest) = self.rest.strip_prefix('{').and_then(|rest| rest.split_once('}')).ok_or(Foreign)?;
                self.rest = rest;
                match regex_syntax::parse(&format!(r"\p{{{name}}}")).map_err(|_| Foreign)?.into_kind() {
                    HirKind::Class(hir::Class::Unicode(set)) => set,
                    _ => return Err(Foreign),
                }
            }
        };
        if letter.is_ascii_uppercase() {
            set.negate();
        }
        self.count(size_of_val(set.ranges()))?;
        Ok(set)
    }

    /// What follows `\u`: four digits, a surrogate pair, or digits in braces.
    fn code_point(&mut self) -> Option<u32> {
        if let Some(rest) = self.rest.strip_prefix('{') {
            let (digits, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_hexdigit).count());
            let code = u32::from_str_radix(digits, 16).ok().filter(|code| *code <= char::MAX.into())?;
            self.rest = rest.strip_prefix('}')?;
            return Some(code);
        }
        let first = self.digits(4, 16)?;
        let after_first = self.rest;
        if (0xd800..0xdc00).contains(&first)
            && self.take(r"\u")
            && let Some(second @ 0xdc00..0xe000) = self.digits(4, 16)
        {
            return Some(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00));
        }
        self.rest = after_first;
        Some(first)
    }

    fn digits(&mut self, length: usize, radix: u32) -> Option<u32> {
        let (digits, rest) = self.rest.split_at_checked(length)?;
        let code = digits.chars().try_fold(0, |code, digit| Some(code * radix + digit.to_digit(radix)?))?;
        self.rest = rest;
        Some(code)
    }

    fn add(&mut self, ranges: Vec<ClassUnicodeRange>, is_negated: bool) -> Result<Term, Uncheckable> {
        self.count(size_of::<Class>() + size_of_val(&ranges[..]))?;
        self.classes.push(Class {
            chars: ClassUnicode::new(ranges),
            is_negated,
            ignores_case: self.flags.ignores_case,
        });
        Ok(Term::Class(self.classes.len() - 1))
    }

    fn count(&mut self, bytes: usize) -> Result<(), Uncheckable> {
        self.size_bytes += bytes;
        if self.size_bytes > self.bytes_max { Err(TooLarge) } else { Ok(()) }
    }

    fn next(&mut self) -> Result<char, Uncheckable> {
        let next = self.rest.chars().next().ok_or(Invalid)?;
        self.rest = &self.rest[next.len_utf8()..];
        Ok(next)
    }

    fn take(&mut self, start: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(start) else { return false };
        self.rest = rest;
        true
    }
}

impl Member {
    fn ranges(self) -> Vec<ClassUnicodeRange> {
        match self {
            Self::Code(code) => range(code, code).into_iter().collect(),
            Self::Set(set) => set.ranges().to_vec(),
        }
    }
}

/// A reference may come before its group, and `\2` is a character if there is no second group.
fn group_names(text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut is_in_class = false;
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        let rest = chars.as_str();
        match char {
            '\\' => _ = chars.next(),
            '[' => is_in_class = true,
            ']' => is_in_class = false,
            '(' if !is_in_class && !rest.starts_with('?') => names.push(""),
            '(' if !is_in_class && rest.starts_with("?<") && !rest[2..].starts_with(['=', '!']) => {
                names.extend(rest[2..].split(['>', '(']).next());
            }
            _ => {}
        }
    }
    names
}

/// The digits at the start, and the rest.
fn number(text: &str) -> Option<(usize, &str)> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    (!digits.is_empty()).then(|| (digits.parse().unwrap_or(usize::MAX), rest))
}

/// The characters among these codes, which are all but the surrogates.
fn range(first: u32, last: u32) -> Option<ClassUnicodeRange> {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    (first <= last).then(|| ClassUnicodeRange::new(first, last))
}

fn class_of(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(first, last)| ClassUnicodeRange::new(*first, *last)))
}
