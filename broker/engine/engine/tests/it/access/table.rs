//! The permissions of every call. A new public call fails here until it has a row, or a reason to have none.

mod rows;
mod world;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use futures_util::future::LocalBoxFuture;
use levada_access::Grant;
use levada_harness::simulate;
use levada_model::{Operation, Principal};
use levada_soak::quick_or_full;

use super::grants;
use rows::rows;
use world::World;

/// The error of a row whose list or description lacks what the row looks for.
const OMITTED: &str = "omitted";

/// The public calls without a row, and why they need none.
const WITHOUT_ROW: &[(&str, &str)] = &[
    (
        "only the program that owns the engine calls it",
        "new with_options open open_with open_with_all open_with_faults recover dry_run_recovery ready waiting_for failed hand_over close \
         check_in_sync logs_dir run_maintenance run_compaction run_uploads",
    ),
    (
        "only the queries call it, and their tests have its permissions",
        "engine processors_max slices read_stored wait_for_writers find_stalled_writer apply_statement assess_rebuild start_rebuild cancel_rebuild \
         set_queries accept_warnings",
    ),
    (
        "it adds to the result of a call that has checked the permission, and the tests of the program show what it hides",
        "processor_warnings topic_warnings selected_warnings updates_warning partitioner_warnings schema_notes rebuild_status \
         rebuilt_table",
    ),
    ("it stores only through begin_produce and produce_dead_letters, which have rows", "produce_valid"),
    ("only tests call it", "produce_unchecked local_replicas"),
    ("the transport accepts it only from nodes", "serve_peer"),
    (
        "it is a part of the login, or the check itself",
        "access needs_login is_cluster_secured authenticate check_login prepare_login authorize allows until_denied meter",
    ),
    (
        "it returns a setting or the state of the node, and names no resource",
        "now health cluster_id node_id creates_topics num_partitions default_retention_ms transaction_timeout_ms_max confirm_metadata no_quorum \
         out_of_service until_replaced",
    ),
    ("it finds a node for a name, whether that exists or not", "group_coordinator transaction_coordinator"),
    ("it only computes with the cursor of a checked fetch", "group_lag"),
    ("it only continues a checked description", "processor_forecast"),
    (
        "all clients share one result, and the interface checks each of them",
        "describe_cluster stats replication_stats module_usage activity group_activity group_lags processor_lags disk \
         disk_of clock_skew_of broken_links program_levels sample sync_stats topic_stats queue_stats module_counters",
    ),
    ("it only ends the locks that a checked call has got, by their random id", "expire_locks expire_locks_later"),
];

/// One use of a call.
struct Row {
    /// All that it needs, as for [`grants`].
    needs: &'static str,
    source: &'static str,
    /// The error is in its `Debug` form.
    run: for<'a> fn(&'a World, &'a Principal) -> LocalBoxFuture<'a, Result<(), String>>,
}

#[test]
fn each_call_needs_each_of_its_permissions_and_no_other() {
    simulate(1, async {
        let world = World::new().await;
        let mut faults = Vec::new();
        for row in rows() {
            let needs = grants(row.needs);
            let attempts = (0..needs.len()).map(|missing| (all_but(&needs, missing), world.user.clone()));
            for (attempt, (grants, who)) in attempts.chain([(needs.clone(), Principal::anonymous())]).enumerate() {
                world.set_grants(&grants).await;
                // Reading the state takes longer than the call.
                let before = if quick_or_full(attempt == 0, true) { Some(world.state().await) } else { None };
                let result = (row.run)(&world, &who).await;
                let is_rejected =
                    result.as_ref().is_err_and(|error| error.contains("Denied {") || error.contains(OMITTED));
                let has_changed = before.is_some() && before != Some(world.state().await);
                if !is_rejected || has_changed {
                    faults.push(format!("{}\n  as {who} with {grants:?}: {result:?}, or it made a change", row.source));
                }
            }
            world.set_grants(&needs).await;
            if let Err(error) = (row.run)(&world, &world.user).await {
                faults.push(format!("{}\n  with {}: {error}", row.source, row.needs));
            }
        }
        assert!(faults.is_empty(), "{}", faults.join("\n"));
    });
}

#[test]
fn each_public_call_has_a_row_or_a_reason() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut calls = BTreeSet::new();
    add_calls(&root.join("src"), "Engine", &mut calls);
    add_calls(&root.join("../../services/processors/src"), "ProcessorService", &mut calls);
    let rows = rows();
    let excused = WITHOUT_ROW.iter().flat_map(|(_, names)| names.split_whitespace());
    let without_row = calls.iter().filter(|call| {
        !rows.iter().any(|row| ["(", "::"].iter().any(|end| row.source.contains(&format!(".{call}{end}"))))
    });
    assert_eq!(without_row.map(String::as_str).collect::<BTreeSet<_>>(), excused.collect());
}

/// The other permissions, and all further operations on the resource of the missing one.
fn all_but(needs: &[Grant], missing: usize) -> Vec<Grant> {
    let mut grants = needs.to_vec();
    let operation = grants[missing].operations.pop_first().expect("a grant has an operation");
    grants[missing].operations.extend(Operation::ALL.into_iter().filter(|other| !other.includes(operation)));
    grants
}

/// Adds the names of the public functions of a type.
fn add_calls(path: &Path, of: &str, calls: &mut BTreeSet<String>) {
    if path.is_dir() {
        return fs::read_dir(path).expect("a folder").flatten().for_each(|entry| add_calls(&entry.path(), of, calls));
    }
    for block in fs::read_to_string(path).expect("a text").split(&format!("\nimpl {of} {{\n")).skip(1) {
        let lines = block.lines().take_while(|line| *line != "}");
        let names =
            lines.filter_map(|line| line.strip_prefix("    pub ")?.split_once("fn ")?.1.split(['(', '<']).next());
        calls.extend(names.map(str::to_owned));
    }
}
