//! The random choices of which commands are made.

use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;

use levada_metadata::Image;
use levada_model::Timestamp;
use uuid::Uuid;

use super::Kind;

/// Draws a variant of an enum. Each row is `WEIGHT => VARIANT` with the fields, and only the fields of the drawn row
/// are evaluated.
macro_rules! one_of {
    ($draw:expr, $of:ident {
        $($weight:expr => $variant:ident $({ $($field:tt)* })? $(($($part:tt)*))?,)+
    }) => {{
        // If this match lacks a pattern, give the new variant a row in the call of this macro.
        let _ = |value: $of| match value {
            $($of::$variant { .. } => (),)+
        };
        match $draw.choose_variant(stringify!($of), &[$(($weight, stringify!($variant))),+]) {
            $(stringify!($variant) => $of::$variant $({ $($field)* })? $(($($part)*))?,)+
            other => unreachable!("{other} has no row"),
        }
    }};
}
pub(super) use one_of;

/// The drawing of one command.
pub(super) struct Draw<'a> {
    pub(super) image: &'a Image,
    pub(super) kinds: Vec<Kind>,
    pub(super) possible_kinds: Vec<Kind>,
    /// Each number is the hash of the seed and of all numbers before it.
    numbers: DefaultHasher,
}

impl<'a> Draw<'a> {
    pub(super) fn new(seed: u64, image: &'a Image) -> Self {
        let mut numbers = DefaultHasher::new();
        numbers.write_u64(seed);
        Self { image, kinds: Vec::new(), possible_kinds: Vec::new(), numbers }
    }

    pub(super) fn choose_variant(&mut self, of: &'static str, rows: &[(usize, &'static str)]) -> &'static str {
        let weighted: Vec<_> =
            rows.iter().flat_map(|&(weight, variant)| std::iter::repeat_n(variant, weight)).collect();
        let variant = self.pick(&weighted);
        self.kinds.push(Kind { of, variant });
        self.possible_kinds.extend(rows.iter().map(|&(_, variant)| Kind { of, variant }));
        variant
    }

    pub(super) fn below<T: TryFrom<u64>>(&mut self, end: u64) -> T {
        let number = self.numbers.finish();
        self.numbers.write_u64(number);
        T::try_from(number % end).unwrap_or_else(|_| panic!("{end} is too large for the type"))
    }

    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.below::<u64>(count) == 0
    }

    pub(super) fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below::<usize>(all.len() as u64)].clone()
    }

    /// Draws a value, usually one that exists.
    pub(super) fn existing<T: Clone>(&mut self, all: impl Iterator<Item = T>, other: T) -> T {
        let all: Vec<_> = all.collect();
        if all.is_empty() || self.one_in(8) { other } else { self.pick(&all) }
    }

    /// Usually the number that fits, and else one of its neighbours.
    pub(super) fn near(&mut self, fitting: u64) -> u64 {
        match self.below(10) {
            0_u8 => fitting.saturating_sub(1),
            1 => fitting + 1,
            _ => fitting,
        }
    }

    pub(super) fn maybe<T>(&mut self, value: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.one_in(2).then(|| value(self))
    }

    pub(super) fn list<T>(&mut self, lengths: Range<u64>, mut element: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let length = lengths.start + self.below::<u64>(lengths.end - lengths.start);
        (0..length).map(|_| element(self)).collect()
    }

    /// An id that was never used before.
    pub(super) fn id(&mut self) -> Uuid {
        Uuid::from_u128(self.below(u64::MAX))
    }

    pub(super) fn text(&mut self) -> String {
        self.pick(&["x", "y"]).to_owned()
    }

    pub(super) fn time(&mut self) -> Timestamp {
        Timestamp(self.below(4))
    }
}
