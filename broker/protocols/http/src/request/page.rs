//! Pages of lists by name: the cursor of a page is the last name of the page before.

use std::fmt::Display;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use levada_api::{ErrorCode, Problem, echo};
use levada_model::limits::{LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX};
use utoipa::IntoParams;

use super::Params;

/// The parameters of a list.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "it describes the parameters in the OpenAPI document")]
pub(crate) struct PageParams {
    /// Most entries; default 100, maximum 1000
    #[param(minimum = 1)]
    limit: Option<u32>,
    /// `next_cursor` of the page before
    #[param(min_length = 1)]
    cursor: Option<String>,
}

/// The requested page of a list.
pub(crate) struct Page<N> {
    /// The maximum number of entries.
    pub(crate) limit: usize,
    /// The page begins after this name.
    pub(crate) after: Option<N>,
}

impl<N: TryFrom<String>> Page<N> {
    /// Reads `limit=` and `cursor=`.
    pub(crate) fn read(params: &mut Params) -> Result<Self, Problem> {
        let limit = params.clamped("limit", 1, LIST_LIMIT_DEFAULT as u64, LIST_LIMIT_MAX as u64)?;
        let after = params.text("cursor").map(|cursor| read_cursor(&cursor)).transpose()?;
        Ok(Self { limit: usize::try_from(limit).expect("it is clamped to a small number"), after })
    }
}

impl<N: PartialOrd> Page<N> {
    /// Takes the page out of a whole list, which is sorted by name, and converts its entries. Also returns the cursor
    /// of the next page.
    pub(crate) fn of<T, W>(
        self,
        all: Vec<T>,
        name: impl Fn(&T) -> &N,
        convert: impl Fn(T) -> W,
    ) -> (Vec<W>, Option<String>)
    where
        N: Display,
    {
        let Self { limit, after } = self;
        debug_assert!(all.iter().map(&name).is_sorted(), "a cursor needs a list that is sorted by name");
        let mut left =
            all.into_iter().filter(|entry| after.as_ref().is_none_or(|after| name(entry) > after)).peekable();
        let mut page = Vec::new();
        let mut last = None;
        for entry in left.by_ref().take(limit) {
            last = Some(next_cursor(&name(&entry).to_string()));
            page.push(convert(entry));
        }
        (page, left.peek().and(last))
    }
}

/// Cuts the entry beyond `limit` off a page, and returns the cursor of the next page if there was one.
pub(crate) fn cut_page<T>(entries: &mut Vec<T>, limit: usize, name: fn(&T) -> String) -> Option<String> {
    if entries.len() <= limit {
        return None;
    }
    entries.truncate(limit);
    entries.last().map(|last| next_cursor(&name(last)))
}

/// The cursor of the page after this name.
pub(crate) fn next_cursor(last: &str) -> String {
    URL_SAFE_NO_PAD.encode(last)
}

fn read_cursor<N: TryFrom<String>>(cursor: &str) -> Result<N, Problem> {
    let name = URL_SAFE_NO_PAD.decode(cursor).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    name.and_then(|name| N::try_from(name).ok()).ok_or_else(|| {
        let detail = format!("invalid cursor {:?}: expected the next_cursor of the page before", echo(cursor));
        Problem::new(ErrorCode::InvalidCursor, detail)
    })
}
