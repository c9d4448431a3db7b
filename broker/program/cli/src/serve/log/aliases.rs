//! Other names for the targets of `--log-level`. A target is the path of a module, and filters that were written for a
//! release keep working when the module has another path.

/// The path in a release, and the path in this program. The rows cover the modules that log.
const ALIASES: &[(&str, &str)] = &[
    ("levada_archive", "levada_backup"),
    ("levada_archive::table", "levada_tables"),
    ("levada_cluster", "levada_replication"),
    ("levada_engine::audit_topic", "levada_engine::background::audit_topic"),
    ("levada_engine::catalog", "levada_topic_catalog"),
    ("levada_engine::compaction", "levada_engine::background::compaction"),
    ("levada_engine::context", "levada_node_context::context"),
    ("levada_engine::coordinators", "levada_running_coordinators"),
    ("levada_engine::coordinators::groups::outline_errors", "levada_running_coordinators::queue_types::outline_errors"),
    ("levada_engine::disks", "levada_node_context::disks"),
    ("levada_engine::execute", "levada_engine::write::execute"),
    ("levada_engine::groups", "levada_running_coordinators::groups"),
    ("levada_engine::maintenance", "levada_engine::background::maintenance"),
    ("levada_engine::module_topic", "levada_engine::module_changes::module_topic"),
    ("levada_engine::modules", "levada_module_registry"),
    ("levada_engine::node", "levada_node_context"),
    ("levada_engine::node::start", "levada_engine::start"),
    ("levada_engine::produce", "levada_engine::write::produce"),
    ("levada_engine::shards", "levada_running_coordinators::shards"),
    ("levada_engine::store_use", "levada_node_context::store_use"),
    ("levada_engine::tier", "levada_engine::background::tier"),
    ("levada_engine::transactions", "levada_running_coordinators::transactions"),
    ("levada_input", "levada_input_formats"),
    ("levada_processors::processors", "levada_processors"),
    ("levada_processors::processors::scratch", "levada_processors::state::files"),
    ("levada_processors::processors::session", "levada_processors::tasks::task::commit_session"),
    ("levada_processors::processors::state_log", "levada_processors::tasks::task::stage_rows"),
    ("levada_processors::processors::task", "levada_processors::tasks::task"),
    ("levada_processors::processors::turn", "levada_processors::tasks::task::batches"),
    ("levada_quorum", "levada_raft"),
    ("levada_server", "levada_http"),
    ("levada_store", "levada_object_store"),
    ("levada_table", "levada_iceberg"),
];

/// The path that a target has in this program.
pub(super) fn current_path(target: &str) -> String {
    let around = ALIASES.iter().filter(|(alias, _)| is_within(target, alias));
    match around.max_by_key(|(alias, _)| alias.len()) {
        Some((alias, path)) => target.replacen(alias, path, 1),
        None => target.to_owned(),
    }
}

/// The modules that were inside a target in a release, and are outside of it in this program.
pub(super) fn moved_out_of(target: &str) -> Vec<&'static str> {
    let current = current_path(target);
    let moved = ALIASES.iter().filter(|(alias, path)| is_within(alias, target) && !is_within(path, &current));
    let paths: Vec<_> = moved.map(|(_, path)| *path).collect();
    // A directive for an inner module would override one that the filter has for the outer module.
    let outermost = paths.iter().filter(|path| !paths.iter().any(|outer| outer != *path && is_within(path, outer)));
    outermost.copied().collect()
}

/// Whether the path is that of the module, or of a module in it.
pub(super) fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn a_target_of_a_release_means_the_modules_that_have_its_code() {
        for (target, meant) in [
            ("levada_server::connection", &["levada_http::connection"][..]),
            ("levada_archive", &["levada_backup", "levada_tables"]),
            ("levada_archive::table::task", &["levada_tables::task"]),
            (
                "levada_engine",
                &[
                    "levada_engine",
                    "levada_topic_catalog",
                    "levada_running_coordinators",
                    "levada_module_registry",
                    "levada_node_context",
                ],
            ),
            ("levada_engine::coordinators::shards", &["levada_running_coordinators::shards"]),
            ("levada_engine::tier::uploader", &["levada_engine::background::tier::uploader"]),
            ("levada_processors::processors::runner", &["levada_processors::runner"]),
            ("levada_tables", &["levada_tables"]),
        ] {
            assert_eq!(current_path(target), meant[0]);
            assert_eq!(moved_out_of(target), meant[1..]);
        }
    }

    #[test]
    fn each_alias_leads_to_a_module_that_exists() {
        let broker = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let layers: Vec<_> =
            fs::read_dir(broker).expect("a folder").map(|entry| entry.expect("an entry").path()).collect();
        for (_, path) in ALIASES {
            let (name, module) = path.split_once("::").unwrap_or((path, "lib"));
            let folder = name.trim_start_matches("levada_").replace('_', "-");
            let file = format!("{folder}/src/{}.rs", module.replace("::", "/"));
            assert!(layers.iter().any(|layer| layer.join(&file).exists()), "{path}: no layer has {file}");
        }
    }
}
