//! The digits of numbers that a module has read as doubles.

use std::assert_matches;

use bytes::Bytes;
use levada_extension::NumberTypes::{self, Doubles, IntegersAndDoubles};
use levada_extension::Restoration::{self, Clear, Guessed};
use levada_extension::{EmittedPart, EmittedRecord, ModuleResultError, Verdict, has_large_number};
use levada_model::{Record, Timestamp};

use crate::layout::batch_of;

/// Each line is the value of a record.
fn emitting(lines: &str) -> [Verdict; 1] {
    let values = lines.lines().map(|line| EmittedPart::Given(Some(Bytes::from(line.to_owned()))));
    [Verdict::Emit(values.map(|value| EmittedRecord { value, ..EmittedRecord::default() }).collect())]
}

fn restored(types: NumberTypes, input: &str, written: &str) -> Result<([Verdict; 1], Restoration), ModuleResultError> {
    let record = Record { value: Some(input.to_owned().into()), ..Record::default() };
    let mut verdicts = emitting(written);
    let restoration = types.restore_verdicts(&batch_of(&[(Timestamp(0), record)]), &mut verdicts)?;
    Ok((verdicts, restoration))
}

#[test]
fn untouched_numbers_get_their_digits_and_all_others_stay() {
    for (types, input, written, expected) in [
        (Doubles, "[1.50,1.0,1,1E3,-0,1e-400]", "[1.5,1,1,1000,0,0]", "[1.50,1.0,1,1E3,-0,1e-400]"),
        (Doubles, r#"{"a":1.0,"b":2.50}"#, r#"{"a":1,"b":3.5,"n":1}"#, r#"{"a":1.0,"b":3.5,"n":1}"#),
        (Doubles, r#"{"b":{"p":1.00},"a":{"p":1.0}}"#, r#"{"a":{"p":1}}"#, r#"{"a":{"p":1.0}}"#),
        (Doubles, r#"[{"p":1.0},{"p":1.00}]"#, "{\"p\":1}\n{\"p\":1}", "{\"p\":1.0}\n{\"p\":1.00}"),
        (Doubles, r#"{"a":0.1000000000000000001}"#, r#"{"moved":0.1}"#, r#"{"moved":0.1000000000000000001}"#),
        (Doubles, r#"{"ä":1.50}"#, r#"{"s":"\" 1.5","\u00e4":1.5}"#, r#"{"s":"\" 1.5","\u00e4":1.50}"#),
        (Doubles, "820000000000000123", "820000000000000124", "820000000000000124"),
        (Doubles, "1.50", "1.5 EUR", "1.5 EUR"),
        (Doubles, "1.50 \"\\", "1.5", "1.5"),
        (IntegersAndDoubles, "[5.0,5.00,5]", "[5,5.0,5.0]", "[5,5.00,5.0]"),
        (IntegersAndDoubles, "100000000000000000000001", "1.0000000000000001e23", "100000000000000000000001"),
    ] {
        let (verdicts, _) = restored(types, input, written).expect("it is small");
        assert_eq!(verdicts, emitting(expected), "{input}");
    }
}

#[test]
fn digits_that_may_be_those_of_another_number_are_reported() {
    for (input, written, expected) in [
        (r#"{"a":1.000000000000000001}"#, r#"{"a":1}"#, Clear),
        (r#"{"a":1.000000000000000001}"#, r#"{"a":1,"version":1}"#, Guessed),
        (r#"{"a":1.000000000000000000}"#, r#"{"a":1,"version":1}"#, Clear),
        (r#"{"a":12345678901234567.81}"#, r#"{"moved":12345678901234568}"#, Clear),
        ("[12345678901234567.81,12345678901234567.82]", "[12345678901234568]", Guessed),
        ("[1,1.000000000000000001]", "[1]", Guessed),
        ("[1.000000000000000001,1.000000000000000002,7]", "[7]", Clear),
        ("[100,100.0,1E2,0.010e4]", "[100]", Clear),
        ("[820000000000000123,820000000000000124]", "[820000000000000124,820000000000000123]", Clear),
    ] {
        let (_, restoration) = restored(Doubles, input, written).expect("it is small");
        assert_eq!(restoration, expected, "{input} to {written}");
    }
}

#[test]
fn digits_that_a_module_has_kept_by_itself_stay() {
    let reversed = "[1.000000000000000002,1.000000000000000001]";
    let result = restored(IntegersAndDoubles, "[1.000000000000000001,1.000000000000000002]", reversed);
    assert_eq!(result, Ok((emitting(reversed), Clear)));
}

#[test]
fn copies_of_a_long_number_cannot_fill_the_memory() {
    let result = restored(Doubles, &format!("1.{}", "0".repeat(10_000)), &format!("[{}1]", "1,".repeat(4_000)));
    assert_matches!(result, Err(ModuleResultError::TooLarge { .. }));
}

#[test]
fn only_long_integers_and_infinities_are_large() {
    assert!(has_large_number(b"[9007199254740993]") && has_large_number(b"-1e400"));
    assert!(!has_large_number(br#"["9007199254740993",-999999999999999,0.30000000000000004,1e300]"#));
}
