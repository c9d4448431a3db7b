//! The query parameters of reads: where they begin, how much they return and how long they wait, the form of values,
//! and filters.

use std::time::Duration;

use levada_api::{ErrorCode, FormatWord, IsolationWord, Problem, ValueForm};
use levada_engine::{Engine, Isolation, RecordFilter, StartPosition, TopicStart};
use levada_model::limits::{READ_BYTES_DEFAULT, READ_BYTES_MAX, READ_RECORDS_MAX, READ_WAIT_MS_MAX};
use levada_model::{ModuleRef, Offset, Principal};
use levada_processors::named_start;
use utoipa::IntoParams;

use crate::cursor::decode_topic;
use crate::problems;
use crate::request::{Params, json_integer};

/// The size of a read, the time that it waits, and the form of its values.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "it describes the parameters in the OpenAPI document")]
pub(crate) struct SizeParams {
    /// The maximum number of records; default 500, maximum 10000
    #[param(minimum = 1)]
    max_records: Option<u64>,
    /// The maximum number of bytes, measured as stored; default 1 MiB, maximum 64 MiB
    #[param(minimum = 1)]
    max_bytes: Option<u64>,
    /// How long to wait if there are no records, in milliseconds; default 0, maximum 60000
    wait_ms: Option<u64>,
    /// Return all values in this form: `text` or `base64`
    #[param(inline)]
    format: Option<FormatWord>,
}

/// What a read returns of transactions, and through which module.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "it describes the parameters in the OpenAPI document")]
pub(crate) struct FilterParams {
    /// `read_committed` (the default) or `read_uncommitted`
    #[param(inline)]
    isolation: Option<IsolationWord>,
    /// A transform module, as `module:NAME` or `module:NAME@2`. The response contains only the records that the module
    /// keeps, with the module's changes. The read position also advances past dropped records. Not available for record
    /// batches
    #[param(pattern = "^module:[a-zA-Z0-9._-]{1,249}(@[1-9][0-9]*)?$")]
    filter: Option<String>,
    /// The config for the `filter` module, as JSON
    filter_config: Option<String>,
}

/// How much to read, and how long to wait for it.
pub(crate) struct Sizes {
    pub(crate) max_records: usize,
    pub(crate) max_bytes: usize,
    pub(crate) wait: Duration,
}

/// Reads `max_records=`, `max_bytes=` and `wait_ms=`.
pub(crate) fn sizes(params: &mut Params, records_default: usize) -> Result<Sizes, Problem> {
    let max_records = params.clamped("max_records", 1, records_default as u64, READ_RECORDS_MAX as u64)?;
    let max_bytes = params.clamped("max_bytes", 1, READ_BYTES_DEFAULT as u64, READ_BYTES_MAX as u64)?;
    let wait_ms = params.clamped("wait_ms", 0, 0, READ_WAIT_MS_MAX)?;
    Ok(Sizes {
        max_records: usize::try_from(max_records).expect("it is clamped to a usize"),
        max_bytes: usize::try_from(max_bytes).expect("it is clamped to a usize"),
        wait: Duration::from_millis(wait_ms),
    })
}

/// Reads `format=`.
pub(crate) fn value_form(params: &mut Params) -> Result<ValueForm, Problem> {
    params.value("format", FormatWord::read).map(form_of)
}

/// The form of values for a `format`.
pub(crate) fn form_of(format: Option<FormatWord>) -> ValueForm {
    match format {
        None => ValueForm::Auto,
        Some(FormatWord::Text) => ValueForm::Text,
        Some(FormatWord::Base64) => ValueForm::Base64,
    }
}

pub(super) fn isolation(params: &mut Params) -> Result<Isolation, Problem> {
    Ok(match params.value("isolation", IsolationWord::read)?.unwrap_or_default() {
        IsolationWord::ReadCommitted => Isolation::ReadCommitted,
        IsolationWord::ReadUncommitted => Isolation::ReadUncommitted,
    })
}

pub(super) const OFFSET_RULE: &str = "an offset, earliest, latest, time:MS (milliseconds since 1970), time:DATE (like 2026-01-31T12:00:00Z) or tail:N (the last N records)";

/// Parses `offset=`.
pub(super) fn partition_start(text: &str) -> Result<StartPosition, &'static str> {
    match json_integer(text) {
        Some(offset) => Ok(StartPosition::Offset(Offset(offset))),
        None => named_start(text).ok_or(OFFSET_RULE),
    }
}

/// Parses `from=` or `Last-Event-ID`; none if it is neither a named start nor a cursor of this broker.
pub(super) fn topic_start(text: &str) -> Option<TopicStart> {
    named_start(text).map(TopicStart::From).or_else(|| decode_topic(text).map(TopicStart::Positions))
}

pub(crate) const FILTER_RULE: &str = "module:NAME, or module:NAME@VERSION";

pub(super) struct FilterRequest {
    module: ModuleRef,
    config: Option<String>,
}

impl FilterRequest {
    /// Reads `filter=` and `filter_config=`.
    pub(super) fn read(params: &mut Params) -> Result<Option<Self>, Problem> {
        let module = params.value("filter", |text| ModuleRef::in_setting(text).ok_or(FILTER_RULE))?;
        let config = params.text("filter_config");
        if module.is_none() && config.is_some() {
            return Err(Problem::new(ErrorCode::InvalidParameter, "filter_config needs a filter"));
        }
        Ok(module.map(|module| Self { module, config }))
    }

    /// Opens the filter.
    ///
    /// # Errors
    /// As [`open_filter`].
    pub(super) async fn open(&self, engine: &Engine, who: &Principal) -> Result<RecordFilter, Problem> {
        open_filter(engine, who, &self.module, self.config.as_deref()).await
    }
}

/// A filter that runs this module with its config, which is JSON text.
///
/// # Errors
/// When the module does not exist, is not a transform, or does not accept the config.
pub(crate) async fn open_filter(
    engine: &Engine,
    who: &Principal,
    module: &ModuleRef,
    config: Option<&str>,
) -> Result<RecordFilter, Problem> {
    engine.record_filter(who, module, config.unwrap_or("{}")).await.map_err(problems::modules::problem)
}

#[cfg(test)]
mod tests {
    use levada_model::Timestamp;
    use levada_model::limits::JSON_INTEGER_MAX;

    use super::*;

    #[test]
    fn every_form_of_a_start_is_read() {
        for (text, start) in [
            ("0", StartPosition::Offset(Offset(0))),
            ("9007199254740991", StartPosition::Offset(Offset(JSON_INTEGER_MAX))),
            ("earliest", StartPosition::Earliest),
            ("latest", StartPosition::Latest),
            ("time:1700000000123", StartPosition::Time(Timestamp(1_700_000_000_123))),
            ("tail:10", StartPosition::Tail(10)),
        ] {
            assert_eq!(partition_start(text), Ok(start));
        }
    }

    #[test]
    fn other_texts_are_rejected() {
        for text in [
            "",
            "-1",
            "+1",
            "1.0",
            "9007199254740992",
            "99999999999999999999",
            "Latest",
            "time:",
            "time:-1",
            "tail:x",
            "tail",
            "now",
        ] {
            assert_eq!(partition_start(text), Err(OFFSET_RULE), "{text}");
            assert!(topic_start(text).is_none(), "{text}");
        }
        assert!(topic_start("7").is_none(), "an offset needs a partition");
    }
}
