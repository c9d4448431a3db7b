//! The texts of the interface `aggregator-json`. `plugins/wit/stateful-0.1.0/aggregator-json.wit` describes them.

use bytes::{BufMut, Bytes};
use levada_extension::{CallBatch, Fields, Groups, LAYOUT_VERSION, ModuleResultError};
use levada_model::limits::MODULE_ANSWER_BYTES_MAX;
use serde::de::IgnoredAny;

/// All accumulators of the groups, as an array. None if one of them is not JSON.
pub(super) fn accumulators(groups: &Groups) -> Option<String> {
    array(groups.groups.iter().flat_map(|group| &group.accumulators).map(|accumulator| json(accumulator)))
}

/// The values of the records, as an array. None if a record is malformed.
pub(super) fn values(batch: &CallBatch, fields: Fields) -> Option<String> {
    let records = batch.records().take_while(|_| fields.contains(Fields::VALUE));
    array(records.map(|record| Some(record.ok()?.value.and_then(json).unwrap_or("null"))))
}

/// Converts the lines of a result to an answers layout, so that both interfaces have the same checks.
pub(super) fn answers(lines: &str, expected: usize) -> Result<Bytes, ModuleResultError> {
    if lines.len() > MODULE_ANSWER_BYTES_MAX {
        return Err(ModuleResultError::TooLarge { bytes: lines.len(), bytes_max: MODULE_ANSWER_BYTES_MAX });
    }
    // The empty text is either no answer, or one null.
    let got = if lines.is_empty() && expected == 0 { 0 } else { lines.split('\n').count() };
    if got != expected {
        return Err(ModuleResultError::Count { expected, got });
    }
    let mut layout = Vec::with_capacity(8 + lines.len() + 4 * got);
    layout.put_u32_le(LAYOUT_VERSION.into());
    layout.put_u32_le(got.try_into().expect("the size is checked"));
    for line in lines.split('\n').take(got) {
        layout.put_i32_le(if line.is_empty() { -1 } else { line.len().try_into().expect("the size is checked") });
        layout.put_slice(line.as_bytes());
    }
    Ok(layout.into())
}

fn json(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

fn array<'a>(items: impl Iterator<Item = Option<&'a str>>) -> Option<String> {
    let mut text = String::from("[");
    for item in items {
        if text.len() > 1 {
            text.push(',');
        }
        text.push_str(item?);
    }
    text.push(']');
    Some(text)
}

#[cfg(test)]
mod tests {
    use levada_extension::{CallSection, Group, ModuleResultLimits, Moment, decode_values};
    use levada_model::{PartitionIndex, Record, Timestamp, TopicName};

    use super::*;

    const MOMENT: Moment = Moment { time: Timestamp(0), seed: 0 };

    #[test]
    fn a_value_that_is_not_one_json_text_is_null() {
        let parts: [Option<&[u8]>; 6] =
            [Some(b"{\"n\":1.50}"), Some(b"1,2"), None, Some(b""), Some(b"\"\xff\""), Some("\"ä\"".as_bytes())];
        let records = parts.map(|value| (Timestamp(0), Record { value: value.map(Bytes::from), ..Record::default() }));
        let section = CallSection::unstored(TopicName::new("t").expect("a name"), PartitionIndex(0), &records);
        let batch = CallBatch { moment: MOMENT, sections: vec![section] };
        assert_eq!(values(&batch, Fields::VALUE).as_deref(), Some(r#"[{"n":1.50},null,null,null,null,"ä"]"#));
        assert_eq!(values(&batch, Fields::KEY).as_deref(), Some("[]"));
    }

    #[test]
    fn accumulators_have_an_array_only_if_all_are_json() {
        let of = |all: &[Option<&'static str>]| {
            let group = |one: &Option<_>| Group {
                accumulators: one.map(Bytes::from).into_iter().collect(),
                ..Group::default()
            };
            accumulators(&Groups { moment: MOMENT, groups: all.iter().map(group).collect() })
        };
        assert_eq!(of(&[Some("7"), None, Some("null")]).as_deref(), Some("[7,null]"));
        assert_eq!(of(&[Some("7"), Some("1,2")]), None);
    }

    #[test]
    fn each_line_is_an_answer() {
        let read = |lines, expected| decode_values(answers(lines, expected)?, expected, &ModuleResultLimits::default());
        assert_eq!(read("7\n\nnull\n", 4), Ok(vec![Some("7".into()), None, Some("null".into()), None]));
        assert_eq!((read("", 0), read("", 1)), (Ok(vec![]), Ok(vec![None])));
        assert_eq!(read("1\n2", 1), Err(ModuleResultError::Count { expected: 1, got: 2 }));
        assert_eq!(read("1", 0), Err(ModuleResultError::Count { expected: 0, got: 1 }));
    }
}
