//! A persistent query is stored with the values of its `?`, because a rebuild and an export have only its text.

use std::sync::Arc;

use levada_model::Warning;
use levada_model::json::to_tree;
use levada_sql::SqlError;
use levada_sql::plan::{PersistentQuery, with_values};
use levada_sql::syntax::{Statement, parse_statements, split_statements};
use levada_threads::{CpuWork, boxed, run_for};
use serde_json::value::{RawValue, to_raw_value};

use crate::catalog::Planned;
use crate::error::QueryCause;
use crate::request_context::RequestContext;
use crate::service::QueryService;
use crate::statements::{self, Answer, SqlWriteOptions, query_of};

const KEEPS_PLACEHOLDERS: &str = "a value of ? would have another meaning in the text, so the query cannot be rebuilt or exported: \
                           write the values in place of ?";
const VIEW_KEEPS_PLACEHOLDERS: &str =
    "a value of ? would have another meaning in the stored text of the view: write the values in place of ?";

/// What the list of an `IN (?)` is to the value before it. Only the planner knows that value's type.
#[derive(Clone, Copy)]
enum ListUse {
    Elements,
    /// Beside an `ARRAY`, or a key of several columns.
    OneValue,
}

/// Runs a statement of a request, as [`run`](statements::run) does.
pub(crate) async fn run_in_request(
    service: &QueryService,
    context: &RequestContext,
    statement: &Statement,
    planned: Planned,
    options: &SqlWriteOptions,
) -> Result<Option<(Answer, Vec<Warning>)>, QueryCause> {
    let mut text = context.text_of(statement).to_owned();
    let mut warning = None;
    if let Some(query) = query_of(&planned.plan)
        && statement.parameters > 0
    {
        let written = match text_with_values(service, context, statement, query, ListUse::Elements).await {
            None => text_with_values(service, context, statement, query, ListUse::OneValue).await,
            written => written,
        };
        match written {
            Some(written) => text = written,
            // A view runs from its text.
            None if query.view.is_some() => {
                return Err(SqlError::invalid(statement.span, VIEW_KEEPS_PLACEHOLDERS).into());
            }
            None => warning = Some(Warning::advice(KEEPS_PLACEHOLDERS)),
        }
    }
    let mut answer = statements::run(service, &context.who, planned, &text, statement.span, options).await?;
    if let Some((_, warnings)) = &mut answer {
        warnings.extend(warning);
    }
    Ok(answer)
}

/// Returns the statement's text with its values, or `None` unless that text has the same plan.
#[boxed]
async fn text_with_values(
    service: &QueryService,
    context: &RequestContext,
    statement: &Statement,
    query: &PersistentQuery,
    list_use: ListUse,
) -> Option<String> {
    let request = context.request.clone();
    let span = statement.span;
    let write = move || {
        let before = split_statements(&request.sql[..span.start as usize]);
        let params = &request.params[before.iter().map(|earlier| earlier.parameters).sum::<usize>()..];
        let params: Vec<_> = params.iter().map(|value| list_use.to_elements(value)).collect();
        let text = with_values(&request.sql[span.start as usize..span.end as usize], &params).ok()?;
        Some((parse_statements(&text).ok()?.pop()?, text))
    };
    let (written, text) = run_for(&context.who, CpuWork::Unpack, context.request.sql.len(), write).await?;
    let (planned, _) = service.plan_with_own_image(context, &Arc::new(written)).await.ok()?;
    let [old, new] =
        [query, query_of(&planned.plan)?].map(|query| query.stages.iter().map(|stage| to_tree(&stage.document)));
    old.eq(new).then_some(text)
}

impl ListUse {
    fn to_elements(self, value: &RawValue) -> Box<RawValue> {
        match self {
            Self::OneValue if value.get().starts_with('[') => to_raw_value(&[value]).expect("it is JSON"),
            Self::OneValue | Self::Elements => value.to_owned(),
        }
    }
}
