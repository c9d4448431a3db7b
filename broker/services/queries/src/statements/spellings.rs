//! The warnings of `INSERT` about a table whose producers spell keys in another way than SQL does. The identity of a
//! key is its bytes, so `["a","u"]` does not replace the row of `["a", "u"]`.

use std::time::Duration;

use levada_model::{TopicName, Warning};
use levada_processors::stored_declaration;
use levada_sql::KeyColumns;
use levada_sql::plan::Plan;
use levada_threads::boxed;
use tokio::time::timeout;

use super::Attempt;
use crate::key_index::{IndexForm, WantedRows, duplicate_warning};
use crate::sample::readable_topic;
use crate::tombstones::key_form;

/// The longest time that an `INSERT` waits for the index of a small table, because only a warning depends on it.
const INDEX_WAIT: Duration = Duration::from_secs(1);

impl Attempt<'_> {
    /// Returns `None` for a principal that may not read the table, and for a large table whose index is not ready.
    #[boxed]
    pub(super) async fn spelling_warning(&self, plan: &Plan) -> Option<Warning> {
        let Plan::Write { is_delete: false, name, topic, records, .. } = plan else { return None };
        let row = stored_declaration(&self.image, &TopicName::new(name).ok()?)?.row;
        let columns = KeyColumns::with_spellings(&row)?;
        let topic = readable_topic(self.service, self.who, topic).await?;
        let indexes = &self.service.indexes;
        let form =
            IndexForm::of_keys(key_form(&self.service.engine, &topic, Some(&row)).with_spellings_of(Some(&columns)));
        let mut keys: Vec<_> = records.iter().filter_map(|new| Some(indexes.hasher.hash(new.key.as_ref()?))).collect();
        keys.sort_unstable();
        let found = timeout(INDEX_WAIT, indexes.find_if_ready(self.who, &topic, &form, WantedRows::Spellings(&keys)));
        let found = found.await.ok()??;
        if let Some(duplicate) = found.places.rows.iter().find(|place| keys.binary_search(&place.key).is_err()) {
            return Some(duplicate_warning(self.who, topic.name(), *duplicate));
        }
        found.other_spelling.is_some().then(|| {
            Warning::advice(format!(
                "{name} has keys that are spelled in another way than INSERT writes them, such as with spaces, so a \
                 producer of such keys would not replace these rows: write all keys in one spelling"
            ))
        })
    }
}
