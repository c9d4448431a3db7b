//! JSON that the broker has made from a payload, and the input of REST Proxy.

use levada_converter::{Input, Message, Mismatch, Origin, Schema};
use levada_model::SchemaId;

use super::{assert_has, decimal, encode, encode_as, logical, record, schema};

const EVENT: &str = r#"[{"type":"record","name":"Paid","fields":[{"name":"id","type":"long"}]},
    {"type":"record","name":"Cancelled","fields":[{"name":"id","type":"long"}]}]"#;

fn encode_from(
    origin: Origin<'_>,
    schema: &Schema,
    json: &str,
    input: Input,
) -> Result<(Vec<u8>, Option<Mismatch>), Mismatch> {
    let mut out = Vec::new();
    let encoded = schema.encode_from(origin, SchemaId(1), Message::default(), json.as_bytes(), input, &mut out)?;
    Ok((out.split_off(5), encoded.doubt))
}

#[test]
fn a_value_keeps_its_branch_when_it_is_changed_or_moved_also_in_another_version() {
    let text = format!(r#"{{"type":"array","items":{EVENT}}}"#);
    let writer = schema(&text);
    // In two blocks: Cancelled 3; Paid 4 and Cancelled 4.
    let payload = [1, 4, 2, 6, 4, 0, 8, 2, 8, 0];
    let origin = Origin::Payload(&writer, Message::default(), &payload);
    let all = r#"[{"id":3},{"id":4},{"id":4}]"#;
    assert_eq!(encode_from(origin, &writer, all, Input::Plain), Ok((payload.into(), None)));
    for sink in [&writer, &schema(&text)] {
        for (json, expected) in [
            (r#"[{"id":5},{"id":4},{"id":4}]"#, &[6, 2, 10, 0, 8, 2, 8, 0][..]),
            (r#"[{"id":3}]"#, &[2, 2, 6, 0]),
            (r#"[{"Paid":{"id":3}}]"#, &[2, 0, 6, 0]),
        ] {
            assert_eq!(encode_from(origin, sink, json, Input::Plain), Ok((expected.into(), None)), "{json}");
        }
        for json in [r#"[{"id":4}]"#, r#"[{"id":9}]"#] {
            assert_has(encode_from(origin, sink, json, Input::Plain).expect_err(json), "at /0: the value fits several");
        }
    }
}

#[test]
fn a_value_of_unknown_origin_takes_only_a_branch_that_it_alone_fits() {
    assert_has(
        encode_from(Origin::Unknown, &schema(EVENT), r#"{"id":1}"#, Input::Plain).expect_err("two fit"),
        "several",
    );
    assert_eq!(encode(&schema(EVENT), r#"{"id":1}"#), Ok(vec![0, 2]));
    let wider = EVENT.replacen("}]", r#"},{"name":"note","type":"string","default":""}]"#, 1);
    assert_eq!(encode_from(Origin::Unknown, &schema(&wider), r#"{"id":1}"#, Input::Plain), Ok((vec![2, 2], None)));
    assert_eq!(encode_from(Origin::Unknown, &schema(r#"["int","long"]"#), "1", Input::Plain), Ok((vec![0, 2], None)));
}

#[test]
fn a_doubt_is_an_error_except_for_rest_proxy_and_chooses_no_branch() {
    let time =
        schema(&record(&format!(r#"{{"name":"at","type":[{},"double"]}}"#, logical("long", "timestamp-millis"))));
    let seconds = r#"{"at":1769860800}"#;
    assert_has(
        encode(&time, seconds).expect_err("seconds"),
        "at /at: 1769860800 is read as milliseconds since 1970, but looks like seconds",
    );
    let (bytes, doubt) = encode_from(Origin::Producer, &time, seconds, Input::RestProxy).expect("it is stored");
    assert_eq!(encode(&time, r#"{"at":"1970-01-21T11:37:40.800Z"}"#), Ok(bytes));
    assert_has(doubt.expect("a doubt"), "looks like seconds");
}

#[test]
fn rest_proxy_stores_a_decimal_exactly_or_rejects_it() {
    let wide = schema(&decimal(38, 2));
    for number in ["19.99", "5", "42", "-1", " 19.99", "1e3", "19,99", "1,000.50", ""] {
        let quoted = format!(r#""{number}""#);
        assert_has(encode_as(&wide, &quoted, Input::RestProxy).expect_err(number), "without quotes");
    }
    let narrow = schema(&decimal(4, 2));
    // 0x07cf is 1999, 0x270f is 9999, and 0xd8f1 is -9999.
    for (bytes, number) in
        [(r#""\u0007Ï""#, "19.99"), (r#""\u0035""#, "0.53"), (r#""'\u000f""#, "99.99"), (r#""Øñ""#, "-99.99")]
    {
        let expected = encode(&narrow, number).expect(number);
        assert_eq!(encode_as(&narrow, bytes, Input::RestProxy), Ok(expected.clone()));
        assert_eq!(encode_as(&narrow, number, Input::RestProxy), Ok(expected));
    }
    for bytes in [r#""'\u0010""#, r#""Øð""#, r#""$19.99""#] {
        assert_has(encode_as(&narrow, bytes, Input::RestProxy).expect_err(bytes), "more than 4 digits");
    }
}

#[test]
fn rest_proxy_may_send_surplus_members_unless_they_could_name_a_branch() {
    let one = record(r#"{"name":"a","type":"int","default":0}"#);
    assert_eq!(encode_as(&schema(&one), r#"{"a":1,"more":2}"#, Input::RestProxy), Ok(vec![2]));
    let union = schema(&format!(r#"["null",{one}]"#));
    assert_eq!(encode_as(&union, r#"{"R":{"a":1,"more":2}}"#, Input::RestProxy), Ok(vec![2, 2]));
    assert_has(encode_as(&union, r#"{"Other":{"a":1}}"#, Input::RestProxy).expect_err("no branch"), "no such field");
}

#[test]
fn a_row_loses_only_the_digits_below_a_millisecond_that_its_field_lacks() {
    let time = r#""1969-12-31T23:59:59.998500Z""#;
    assert_eq!(encode_as(&schema(&logical("long", "timestamp-millis")), time, Input::Row), Ok(vec![3]));
    assert_has(encode_as(&schema(&logical("int", "date")), time, Input::Row).expect_err("a time"), "more precise");
}
