//! An argument that must be parsed before a function can use it: a pattern, a time zone, a unit.
//!
//! A constant is parsed once, and a wrong one is an error of the statement. Other values are parsed when they change.

use std::sync::{Arc, Mutex, PoisonError};

use levada_model::before_long_step;

use crate::call::{Arguments, Call};
use crate::error::SqlError;
use crate::types::Type;
use crate::value::{Failure, Value};

/// What parsing adds to the work for a record, at least.
const PARSE_OPERATIONS: usize = 16_000;

/// A parser for an argument. Its error says what is wrong, and the remedy.
type Parser<T> = fn(&str) -> Result<T, String>;

pub(super) enum Prepared<T> {
    Constant(Arc<T>),
    Computed {
        index: usize,
        parse: Parser<T>,
        /// What is counted for a text that cannot be parsed.
        cause: &'static str,
        /// The further bytes of work, by the text and the result of the parser.
        cost: fn(&str, Option<&T>) -> usize,
        last: Mutex<Option<(String, Option<Arc<T>>)>>,
    },
}

impl<T> Prepared<T> {
    pub(super) fn new(
        call: &mut Call<'_>,
        index: usize,
        cause: &'static str,
        parse: Parser<T>,
    ) -> Result<Self, SqlError> {
        call.expect(index, &Type::String)?;
        let Some(Value::String(text)) = call.constant(index) else {
            return Ok(Self::Computed { index, parse, cause, cost: |_, _| 0, last: Mutex::default() });
        };
        before_long_step();
        parse(text).map(|parsed| Self::Constant(parsed.into())).map_err(|detail| call.error(Some(index), detail))
    }

    /// Prepares an optional argument.
    pub(super) fn optional(
        call: &mut Call<'_>,
        index: usize,
        default: T,
        cause: &'static str,
        parse: Parser<T>,
    ) -> Result<Self, SqlError> {
        if index < call.len() { Self::new(call, index, cause, parse) } else { Ok(Self::Constant(default.into())) }
    }

    /// Sets the cost function, for a parser that can do much work for a short string.
    pub(super) fn with_cost(mut self, work_bytes: fn(&str, Option<&T>) -> usize) -> Self {
        if let Self::Computed { cost, .. } = &mut self {
            *cost = work_bytes;
        }
        self
    }

    pub(super) fn get(&self, args: &mut Arguments<'_, '_>) -> Result<Arc<T>, Failure> {
        let (text, parse, cause, cost, last) = match self {
            Self::Constant(parsed) => return Ok(Arc::clone(parsed)),
            Self::Computed { index, parse, cause, cost, last } => (args.text(*index)?, parse, cause, cost, last),
        };
        if let Some((known, parsed)) = &*last.lock().unwrap_or_else(PoisonError::into_inner)
            && *known == text
        {
            return parsed.clone().ok_or(Failure::Invalid(cause));
        }
        // Without the lock: the work may pause here, and the tasks of a processor share it.
        args.spend(PARSE_OPERATIONS)?;
        let parsed = parse(&text).ok().map(Arc::new);
        *last.lock().unwrap_or_else(PoisonError::into_inner) = Some((text.to_string(), parsed.clone()));
        args.faults().spend(cost(&text, parsed.as_deref()))?;
        parsed.ok_or(Failure::Invalid(cause))
    }
}
