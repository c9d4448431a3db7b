//! Which changes of the metadata give a live query another plan. A node has many runs, so other changes must cost them
//! nothing.

use levada_metadata::Image;

use crate::prepared::PreparedQuery;

/// Whether a view, declaration, function, module or topic of the query, or any schema, differs from those of its plan.
pub(super) fn have_changed(prepared: &PreparedQuery, new: &Image) -> bool {
    let old = &*prepared.image;
    let declarations = new.declarations.changes(&old.declarations).map(|(name, ..)| name.as_str());
    let functions = new.functions.changes(&old.functions).map(|(name, ..)| name.as_str());
    declarations.chain(functions).any(|name| prepared.used_names.contains(&name.to_ascii_lowercase()))
        || prepared.is_rebuilt(new)
        || new.registry != old.registry
        || prepared.modules.iter().any(|name| new.modules.get(name) != old.modules.get(name))
        || prepared.topics.iter().any(|name| {
            let [old, new] = [old, new].map(|image| image.topics.get(name).map(|topic| (topic.id, &topic.config)));
            old != new
        })
        || prepared.topics.iter().any(|name| {
            // A join then reads another part of the history.
            let [old, new] = [old, new].map(|image| image.results.get(name));
            let [old, new] =
                [old, new].map(|result| result.map(|result| (&result.row_starts[..], result.has_old_rows)));
            old.unwrap_or_default() != new.unwrap_or_default()
        })
}
