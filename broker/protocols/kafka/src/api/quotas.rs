//! DescribeClientQuotas and AlterClientQuotas: the byte rates of users. Kafka's default user is everyone. Not here: how
//! a connection keeps to them (`connection::throttle`).

use std::num::NonZeroU64;

use levada_access::{AccessChange, Quota, Subject, SubjectKind};
use levada_model::limits::JSON_INTEGER_MAX;

use super::access::{Planned, begin_change, describe_access, store, user};
use crate::call::Call;
use crate::codec::Float;
use crate::failure::{Failure, code_and_message, invalid};
use crate::messages::{alter_client_quotas as alter, describe_client_quotas as describe};

const USER: &str = "user";
const KEYS: [(&str, Quota); 2] = [("producer_byte_rate", Quota::BytesIn), ("consumer_byte_rate", Quota::BytesOut)];

// What a component of a filter selects.
const NAMED: i8 = 0;
const DEFAULT: i8 = 1;
const EACH: i8 = 2;

pub(super) async fn describe_client_quotas(call: &Call<'_>, request: describe::Request) -> describe::Response {
    let entries = find(call, &request).await;
    let (error_code, error_message) = code_and_message(&entries);
    describe::Response { error_code, error_message, entries: entries.ok(), ..Default::default() }
}

pub(super) async fn alter_client_quotas(call: &Call<'_>, request: alter::Request) -> alter::Response {
    let allowed = begin_change(call, request.entries.len()).await;
    let planned = request.entries.iter().map(|entry| {
        let changes = allowed.clone().and_then(|_| plan(entry))?;
        Ok(if request.validate_only { Vec::new() } else { changes })
    });
    let results = store(call, planned.collect()).await;
    let entries = results.iter().zip(request.entries).map(|(result, entry)| {
        let (error_code, error_message) = code_and_message(result);
        alter::ResponseEntryData { error_code, error_message, entity: entry.entity }
    });
    alter::Response { entries: entries.collect(), ..Default::default() }
}

async fn find(call: &Call<'_>, request: &describe::Request) -> Result<Vec<describe::EntryData>, Failure> {
    let image = describe_access(call).await?;
    let (selection, name) = match &request.components[..] {
        [] if !request.strict => (EACH, None),
        [only] if only.entity_type == USER => (only.match_type, only.r#match.as_deref()),
        // Client ids and addresses have no quotas.
        _ => return Ok(Vec::new()),
    };
    if !matches!((selection, name), (NAMED, Some(_)) | (DEFAULT | EACH, None)) {
        return Err(invalid("expected the match type 0 with a name, or 1 or 2 without one"));
    }
    let users = image.subjects.iter().filter(|(subject, _)| subject.kind() != SubjectKind::Group);
    let entries = users.filter_map(|(subject, row)| {
        let own_name = subject.is_principal().then(|| subject.as_str());
        let values = KEYS.into_iter().filter_map(|(key, quota)| {
            Some(describe::ValueData { value: Float(row.quotas.get(quota)?.get() as f64), key: key.to_owned() })
        });
        let values: Vec<_> = (selection == EACH || own_name == name).then(|| values.collect())?;
        (!values.is_empty()).then(|| describe::EntryData {
            entity: vec![describe::EntityData { entity_type: USER.to_owned(), entity_name: own_name.map(Into::into) }],
            values,
        })
    });
    Ok(entries.collect())
}

fn plan(entry: &alter::EntryData) -> Planned {
    let subject = match &entry.entity[..] {
        [only] if only.entity_type == USER => only.entity_name.as_deref().map_or(Ok(Subject::everyone()), user)?,
        _ => return Err(invalid("only users have quotas, not client ids or addresses; use --entity-type users")),
    };
    let mut changes = Vec::new();
    for (index, alter::OpData { key, value, remove }) in entry.ops.iter().enumerate() {
        let Some((_, quota)) = KEYS.into_iter().find(|(known, _)| known == key) else {
            let remedy = "expected producer_byte_rate or consumer_byte_rate; `levada quota` sets other limits";
            return Err(invalid(format!("unsupported quota {key}: {remedy}")));
        };
        if entry.ops[..index].iter().any(|earlier| earlier.key == *key) {
            return Err(invalid(format!("{key} is changed twice")));
        }
        let limit = if *remove { None } else { Some(byte_rate(key, value.0)?) };
        changes.push(AccessChange::SetQuota(subject.clone(), quota, limit));
    }
    Ok(changes)
}

/// Larger integers than JSON has, such as Java's `Long.MAX_VALUE`, become the largest one.
fn byte_rate(key: &str, value: f64) -> Result<NonZeroU64, Failure> {
    let rate = if value.fract() == 0.0 { NonZeroU64::new((value as u64).min(JSON_INTEGER_MAX)) } else { None };
    rate.ok_or_else(|| invalid(format!("invalid value {value} for {key}: expected a whole number of 1 or more")))
}
