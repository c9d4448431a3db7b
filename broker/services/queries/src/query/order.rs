//! `ORDER BY`. With a `LIMIT`, it keeps at most about twice that many rows.

use std::cmp::Ordering;

use bytes::Bytes;
use levada_model::Record;
use levada_model::json;
use levada_sql::plan::{QueryPlan, SortKey};
use levada_sql::{TEXT_ORDER, Value};

/// Fewer rows are not worth a sort before the end.
const ROWS_BEFORE_SORT_MIN: usize = 64;

/// The rows that may be in the result.
#[derive(Default)]
pub(super) struct Order {
    keys: Vec<SortKey>,
    /// The last members of each row, which only the order needs.
    hidden: Vec<String>,
    limit: usize,
    rows: Vec<SortedRow>,
    /// Whether the first `limit` rows are sorted, so that a row that is not before their last one is not needed.
    is_cut: bool,
    /// Whether the order of texts has put two times into the wrong order.
    has_misordered_times: bool,
    bytes: usize,
}

struct SortedRow {
    values: Vec<Value<'static>>,
    record: Record,
}

impl Order {
    /// None without `ORDER BY`.
    pub(super) fn new(plan: &QueryPlan) -> Option<Self> {
        let limit = plan.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX).max(1);
        let (keys, hidden) = (plan.order_by.clone(), plan.hidden_columns.clone());
        (!keys.is_empty()).then(|| Self { keys, hidden, limit, ..Self::default() })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn add(&mut self, records: &[Record]) {
        let mut values = Vec::new();
        for record in records {
            levada_model::give_way();
            let Some(row) = record.value.as_deref().and_then(|row| str::from_utf8(row).ok()) else { continue };
            let shown = self.read(row, &mut values);
            if self.is_cut && compare(&self.keys, &values, &self.rows[self.limit - 1].values).is_ge() {
                self.has_misordered_times |= are_misordered(&values, &self.rows[self.limit - 1].values);
                continue;
            }
            // Copies, because a record shares its memory with all others of its batch.
            let (key, value) = (record.key.as_deref().map(Bytes::copy_from_slice), Some([shown, "}"].concat().into()));
            let values = values.drain(..).map(Value::into_owned).collect();
            let row = SortedRow { values, record: Record { key, value, headers: Vec::new() } };
            self.bytes += row.memory_bytes();
            self.rows.push(row);
            if self.rows.len() >= self.limit.saturating_mul(2).max(ROWS_BEFORE_SORT_MIN) {
                self.cut();
            }
        }
    }

    /// The rows, and a warning about their order. Equal rows stay in the order of their arrival.
    pub(super) fn into_sorted(mut self) -> (Vec<Record>, Option<String>) {
        self.cut();
        let warning = self.has_misordered_times.then(|| format!("ORDER BY has a time {TEXT_ORDER}"));
        (self.rows.into_iter().map(|row| row.record).collect(), warning)
    }

    fn cut(&mut self) {
        self.rows.sort_by(|one, other| {
            levada_model::give_way();
            compare(&self.keys, &one.values, &other.values)
        });
        self.has_misordered_times |= self.rows.windows(2).any(|pair| {
            levada_model::give_way();
            are_misordered(&pair[0].values, &pair[1].values)
        });
        self.rows.truncate(self.limit);
        (self.is_cut, self.bytes) = (true, self.rows.iter().map(SortedRow::memory_bytes).sum());
    }

    /// Reads the values of the keys. Returns the row without its hidden members and its closing brace.
    fn read<'a>(&self, row: &'a str, values: &mut Vec<Value<'a>>) -> &'a str {
        values.clear();
        values.resize(self.keys.len(), Value::Null);
        let mut shown = "{";
        for (name, json) in json::members(row) {
            for (key, value) in self.keys.iter().zip(&mut *values).filter(|(key, _)| key.column == name) {
                *value = Value::from_json(json, &key.sql_type).unwrap_or_default().into_sort_key();
            }
            if self.hidden.iter().all(|hidden| *hidden != name) {
                shown = &row[..json.as_ptr().addr() - row.as_ptr().addr() + json.len()];
            }
        }
        shown
    }
}

impl SortedRow {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.record.size_bytes() + self.values.iter().map(Value::size_bytes).sum::<usize>()
    }
}

/// Whether the key that decides between two rows has times, and orders them wrongly as texts.
fn are_misordered(one: &[Value<'_>], other: &[Value<'_>]) -> bool {
    let deciding = one.iter().zip(other).find(|(one, other)| one != other);
    deciding.is_some_and(|(one, other)| one.is_misordered_as_text(other))
}

/// NULL is last in both directions.
fn compare(keys: &[SortKey], one: &[Value<'_>], other: &[Value<'_>]) -> Ordering {
    let mut orders = keys.iter().zip(one.iter().zip(other)).map(|(key, (one, other))| {
        if key.is_descending && !one.is_null() && !other.is_null() {
            other.sort_order(one)
        } else {
            one.sort_order(other)
        }
    });
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
