//! The `columns` line of a query. A topic without declared columns gives those of its last records.

use levada_api::SqlColumn;
use levada_engine::FetchError;
use levada_model::{Principal, TopicName, Warning};
use levada_sql::Type;
use levada_sql::plan::QueryPlan;

use crate::sample::check_source;
use crate::schema_versions;
use crate::service::QueryService;

/// The columns, and the warnings about what the query expects and the last records do not have.
pub(crate) async fn describe(
    service: &QueryService,
    who: &Principal,
    plan: &QueryPlan,
) -> Result<(Vec<SqlColumn>, Vec<Warning>), FetchError> {
    let mut columns: Vec<_> =
        plan.columns.iter().map(|planned| column(planned.name.clone(), &planned.sql_type, planned.is_key)).collect();
    // The last records may be those of other users.
    if who.acts_for_ticket() {
        return Ok((columns, Vec::new()));
    }
    let mut fields = vec![Vec::new(); plan.sources.len()];
    let mut warnings = Vec::new();
    for (index, source) in plan.sources.iter().enumerate() {
        let Ok(topic) = TopicName::new(&source.topic) else { continue };
        let topic = service.engine.readable_topic(who, &topic).await?;
        let needs_names = plan.open_fields.iter().any(|open| open.source == Some(index));
        let (names, found) = check_source(&service.processors, who, &topic, source, needs_names).await?;
        fields[index] = names;
        warnings.extend(found);
    }
    warnings.extend(schema_versions::check_query(service, who, &plan.stages, &plan.sources).await);
    for open in plan.open_fields.iter().rev() {
        let names = open.source.iter().flat_map(|source| &fields[*source]).map(|name| format!("{}{name}", open.prefix));
        let new = names.filter(|name| plan.columns.iter().all(|named| named.name != *name));
        columns.splice(open.at..open.at, new.map(|name| column(name, &Type::Json, false)));
    }
    Ok((columns, warnings.into_iter().map(Warning::advice).collect()))
}

fn column(name: String, sql_type: &Type, key: bool) -> SqlColumn {
    SqlColumn { name, sql_type: sql_type.to_string(), key }
}
