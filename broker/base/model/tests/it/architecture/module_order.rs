//! The order of modules within a crate: a module uses only modules before it, so they never depend on each other in a
//! circle.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{root, rust_files};

/// The declared order of the modules in one folder. To check the modules of a further crate, add an entry to
/// [`ORDERS`].
struct Order {
    /// The folder with the files of the modules.
    folder: &'static str,
    /// The path of the module that contains them; empty for the root of the crate.
    parent: &'static [&'static str],
    /// All modules. Each one may use those before it.
    modules: &'static [&'static str],
}

const ORDERS: &[Order] = &[
    Order {
        folder: "broker/base/model/src",
        parent: &[],
        modules: &["limits", "encoding", "identifiers", "work", "values", "records", "settings", "access", "cluster"],
    },
    Order {
        folder: "broker/engine/engine/src",
        parent: &[],
        modules: &[
            "start",
            "cluster",
            "topics",
            "registry",
            "write",
            "background",
            "services",
            "module_changes",
            "engine",
            "calls",
            "restore",
            "tests",
        ],
    },
    Order {
        folder: "broker/engine/node-context/src",
        parent: &[],
        modules: &[
            "counters",
            "producer_ids",
            "expected_commits",
            "storage_quotas",
            "table_holds",
            "disks",
            "context",
            "audit",
            "broadcast",
            "store_use",
            "partitions",
            "local_node",
        ],
    },
    Order {
        folder: "broker/engine/running-coordinators/src",
        parent: &[],
        modules: &["pattern", "shards", "queue_types", "groups", "queues", "transactions"],
    },
    Order {
        folder: "broker/engine/engine/src/write",
        parent: &["write"],
        modules: &["produce", "dead_letters", "execute"],
    },
    Order {
        folder: "broker/engine/engine/src/background",
        parent: &["background"],
        modules: &["tier", "compaction", "audit_topic", "maintenance"],
    },
    Order { folder: "broker/engine/engine/src/services", parent: &["services"], modules: &["service", "handle"] },
    Order {
        folder: "broker/engine/topic-catalog/src",
        parent: &[],
        modules: &[
            "messages",
            "queued",
            "key_locks",
            "routes",
            "handle",
            "passes",
            "topic",
            "catalog",
            "queries",
            "outbox",
            "cold",
            "cold_lookups",
            "truncation",
            "serving",
            "visits",
            "watch",
        ],
    },
    Order {
        folder: "broker/storage/object-store/src",
        parent: &[],
        modules: &[
            "error",
            "url",
            "options",
            "backend",
            "transfers",
            "signing",
            "library",
            "staging",
            "client",
            "cache",
            "names",
            "store",
            "sim",
            "trailer",
            "manifest",
            "object",
            "tier",
        ],
    },
    Order {
        folder: "broker/cluster/membership/src",
        parent: &[],
        modules: &["catch_up", "error", "options", "metadata", "membership"],
    },
    Order {
        folder: "broker/services/processors/src",
        parent: &[],
        modules: &[
            "options",
            "stats",
            "schemas",
            "error",
            "types",
            "parts",
            "catalog",
            "local_tombstones",
            "rules_config",
            "fields",
            "kinds",
            "document",
            "task_error",
            "range_reads",
            "definition",
            "stored_queries",
            "migrations",
            "views",
            "steps",
            "operator",
            "state",
            "registry",
            "status",
            "tasks",
            "backups",
            "runner",
            "changes",
            "rebuild",
            "record_steps",
            "in_memory",
            "node_reports",
            "dry_runs",
            "service",
            "calls",
            "tests",
        ],
    },
    Order {
        folder: "broker/services/processors/src/kinds",
        parent: &["kinds"],
        modules: &[
            "properties",
            "plan",
            "aggregate",
            "value_aggregate",
            "sql_aggregate",
            "join",
            "table",
            "rank",
            "over",
            "stateful",
        ],
    },
    Order {
        folder: "broker/services/processors/src/steps",
        parent: &["steps"],
        modules: &[
            "findings",
            "outcome",
            "sink_format",
            "counts",
            "renamed_fields",
            "decoding",
            "routes",
            "input",
            "slices",
            "stored_records",
            "rules",
            "keys",
            "repartitioned",
            "scan",
            "inputs",
            "pipeline",
        ],
    },
    Order {
        folder: "broker/services/processors/src/state",
        parent: &["state"],
        modules: &["positions", "progress", "version_note", "commit_note", "memory", "files", "stores", "checkpoints"],
    },
    Order {
        folder: "broker/services/processors/src/registry",
        parent: &["registry"],
        modules: &[
            "batch_permits",
            "commit_clock",
            "deferred_positions",
            "log_lines",
            "control",
            "holds",
            "recent_findings",
            "processors",
            "read_positions",
            "runner_notices",
        ],
    },
    Order {
        folder: "broker/services/processors/src/status",
        parent: &["status"],
        modules: &[
            "double_counts",
            "description",
            "writers",
            "repeated_records",
            "result_warnings",
            "stalls",
            "state_reads",
        ],
    },
    Order {
        folder: "broker/services/processors/src/tasks",
        parent: &["tasks"],
        modules: &[
            "mixed_sources",
            "first_positions",
            "task",
            "wall_clock",
            "real_time",
            "repartition",
            "operator",
            "forward",
            "view",
        ],
    },
    Order {
        folder: "broker/services/processors/src/changes",
        parent: &["changes"],
        modules: &[
            "check",
            "defaults",
            "plans",
            "sources",
            "dependents",
            "flaws",
            "generations",
            "migrated_sources",
            "rebuild_guard",
            "commands",
            "statements",
            "version_check",
            "module_needs",
        ],
    },
    Order {
        folder: "broker/services/tables/src",
        parent: &[],
        modules: &["error", "memory", "files", "positions", "reads", "data_file", "task", "service", "calls"],
    },
    Order {
        folder: "broker/services/inlets/src",
        parent: &[],
        modules: &[
            "error",
            "request",
            "presets",
            "signature",
            "credentials",
            "settings",
            "decoder",
            "service",
            "calls",
        ],
    },
    Order {
        folder: "broker/services/mirrors/src",
        parent: &[],
        modules: &["error", "document", "context", "task", "runner", "check", "service", "calls", "tests"],
    },
    Order {
        folder: "broker/services/webhooks/src",
        parent: &[],
        modules: &[
            "addresses",
            "error",
            "permissions",
            "signature",
            "document",
            "client",
            "pace",
            "record_headers",
            "request",
            "status",
            "event",
            "replies",
            "delivery",
            "intake",
            "sender",
            "service",
            "calls",
            "tests",
        ],
    },
    Order {
        folder: "broker/services/queries/src",
        parent: &[],
        modules: &[
            "error",
            "memory",
            "reader",
            "key_index",
            "feed",
            "watcher",
            "mirrors",
            "warning_watches",
            "run",
            "prepared",
            "runs",
            "live_run",
            "spelled_tables",
            "service",
            "tombstones",
            "hidden_records",
            "running",
            "sample",
            "second_rows",
            "catalog",
            "schema_versions",
            "dry_run",
            "statements",
            "request_context",
            "planning",
            "stored_params",
            "lines",
            "lookup",
            "query",
            "live",
            "views",
            "changes",
            "calls",
            "bearer",
        ],
    },
    Order {
        folder: "runtime/streams/src",
        parent: &[],
        modules: &[
            "inline",
            "pairs",
            "types",
            "clock",
            "options",
            "text",
            "calls",
            "plan",
            "file",
            "store",
            "day_clock",
            "table_history",
            "state",
            "planner",
            "joiner",
            "keyed",
            "change_log",
            "sequencer",
            "operator",
            "query",
        ],
    },
    Order {
        folder: "runtime/sql/src",
        parent: &[],
        modules: &[
            "limits",
            "types",
            "error",
            "value",
            "calendar",
            "syntax",
            "arithmetic",
            "scaled",
            "time_pattern",
            "embedded",
            "mixed_kinds",
            "faults",
            "unchanged_values",
            "time_units",
            "cast",
            "connect",
            "like",
            "time_order",
            "formats",
            "conversion",
            "comparison",
            "expression",
            "coercion",
            "call",
            "intervals",
            "operators",
            "functions",
            "slips",
            "binder",
            "interner",
            "rows",
            "aggregates",
            "over",
            "once",
            "plan",
            "function_tests",
        ],
    },
    Order {
        folder: "broker/protocols/kafka/src",
        parent: &[],
        modules: &[
            "error_code",
            "codec",
            "messages",
            "client",
            "options",
            "metrics",
            "sasl",
            "failure",
            "share_session",
            "login",
            "call",
            "api",
            "connection",
            "listener",
        ],
    },
    Order {
        folder: "broker/protocols/http/src",
        parent: &[],
        modules: &[
            "backend",
            "options",
            "metrics",
            "readers",
            "record_writer",
            "record_texts",
            "sample_ring",
            "parse_memory",
            "rejections",
            "response",
            "problems",
            "state",
            "other_nodes",
            "request",
            "cursor",
            "login",
            "openapi",
            "peers",
            "connection",
            "routes",
            "server",
            "derived_document",
        ],
    },
    Order {
        folder: "broker/protocols/http/src/routes",
        parent: &["routes"],
        modules: &[
            "throttle",
            "forecast",
            "read",
            "produce",
            "inlets",
            "mirrors",
            "groups",
            "queues",
            "store",
            "registry",
            "iceberg",
            "topics",
            "log_stream",
            "modules",
            "processors",
            "sql",
            "transactions",
            "cluster",
            "activity",
            "access",
            "rest_proxy",
            "pages",
            "docs",
            "ws",
        ],
    },
];

#[test]
fn modules_depend_on_each_other_in_the_declared_order() {
    for order in ORDERS {
        let folder = root().join(order.folder);
        let mut paths = Vec::new();
        rust_files(&folder, &mut paths);
        let files: Vec<_> = paths
            .iter()
            .map(|path| (path.strip_prefix(&folder).expect("below the folder").to_owned(), read_text(path)))
            .collect();
        let parent = [folder.join("lib.rs"), folder.join("mod.rs"), folder.with_extension("rs")];
        let parent = read_text(parent.iter().find(|path| path.exists()).expect("the file that declares the modules"));

        let found: BTreeSet<_> = files.iter().filter_map(|(file, _)| module_path(file).into_iter().next()).collect();
        let declared: BTreeSet<_> = order.modules.iter().map(|module| (*module).to_owned()).collect();
        assert_eq!(found, declared, "the modules of {} and those in its order differ", order.folder);
        let wrong = wrong_uses(order, &parent, &files);
        assert!(wrong.is_empty(), "in {}:\n{}", order.folder, wrong.join("\n"));
    }
}

fn read_text(path: &Path) -> String {
    fs::read_to_string(path).expect("readable")
}

/// Each use of a later module, as a line with the file and both modules. `parent` is the text of the file that declares
/// the modules.
fn wrong_uses(order: &Order, parent: &str, files: &[(impl AsRef<Path>, String)]) -> Vec<String> {
    let place = |module: &str| order.modules.iter().position(|other| *other == module);
    let reexports = reexports(parent);
    let mut wrong = BTreeSet::new();
    for (file, text) in files {
        let file = file.as_ref();
        let within = module_path(file);
        let Some(user) = within.first() else { continue };
        let module: Vec<_> = order.parent.iter().map(|name| (*name).to_owned()).chain(within.clone()).collect();
        let mut paths = Vec::new();
        find_paths(tokens(text), &module, &mut paths);
        for path in paths {
            let is_inside = path.iter().zip(order.parent).all(|(name, parent)| name == parent);
            if !is_inside {
                continue;
            }
            let Some(name) = path.get(order.parent.len()) else { continue };
            let used = reexports.get(name).unwrap_or(name);
            let is_external = reexports.contains_key(name) && place(used).is_none();
            // What is neither a module nor a re-export belongs to the parent, which is above all modules.
            if !is_external && place(used).is_none_or(|used| Some(used) > place(user)) {
                let file = file.display();
                wrong.insert(format!("{file}: `{user}` must not use `{}`, so `{user}` -> `{used}`", path.join("::")));
            }
        }
    }
    wrong.into_iter().collect()
}

/// The path of the module in a file, from the folder on; empty for the file that declares the modules.
fn module_path(file: &Path) -> Vec<String> {
    let file = file.with_extension("");
    let names = file.iter().map(|name| name.to_str().expect("plain text").to_owned());
    names.filter(|name| !matches!(name.as_str(), "lib" | "main" | "mod")).collect()
}

fn tokens(text: &str) -> TokenStream {
    text.parse().expect("the file compiles")
}

/// The names that a file imports or re-exports, each with the first part of its path. Renamed ones are left out.
fn reexports(text: &str) -> BTreeMap<String, String> {
    let tokens: Vec<_> = tokens(text).into_iter().collect();
    let mut paths = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        if is_word(Some(token), "use") {
            read_path(&tokens, at + 1, Vec::new(), &mut paths);
        }
    }
    let named = paths.into_iter().filter(|path| path.len() > 1);
    named.filter_map(|path| Some((path.last()?.clone(), path.first()?.clone()))).collect()
}

/// Finds all paths that begin with `crate` or `super`, from the root of the crate on. `module` is the path of the
/// module that contains the tokens.
fn find_paths(tokens: TokenStream, module: &[String], found: &mut Vec<Vec<String>>) {
    let tokens: Vec<_> = tokens.into_iter().collect();
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        at += 1;
        match token {
            TokenTree::Ident(word) if word == "crate" && is_separator(&tokens, at) => {
                at = read_path(&tokens, at + 2, Vec::new(), found);
            }
            TokenTree::Ident(word) if word == "super" => at = read_path(&tokens, at - 1, module.to_vec(), found),
            TokenTree::Ident(word) if word == "mod" => {
                if let (Some(TokenTree::Ident(name)), Some(TokenTree::Group(body))) =
                    (tokens.get(at), tokens.get(at + 1))
                {
                    let inner: Vec<_> = module.iter().cloned().chain([name.to_string()]).collect();
                    find_paths(body.stream(), &inner, found);
                    at += 2;
                }
            }
            TokenTree::Group(group) => find_paths(group.stream(), module, found),
            _ => {}
        }
    }
}

/// Reads the path that continues `path` at this token, or all paths of a group in braces. Returns the token after it.
fn read_path(tokens: &[TokenTree], mut at: usize, mut path: Vec<String>, found: &mut Vec<Vec<String>>) -> usize {
    loop {
        match tokens.get(at) {
            Some(TokenTree::Ident(word)) if word == "super" => _ = path.pop(),
            Some(TokenTree::Ident(word)) if word == "self" || word == "crate" => {}
            Some(TokenTree::Ident(word)) => path.push(word.to_string()),
            Some(TokenTree::Group(group)) if group.delimiter() == Delimiter::Brace => {
                let inner: Vec<_> = group.stream().into_iter().collect();
                for part in
                    inner.split(|token: &TokenTree| matches!(token, TokenTree::Punct(sign) if sign.as_char() == ','))
                {
                    read_path(part, 0, path.clone(), found);
                }
                return at + 1;
            }
            _ => {
                found.push(path);
                return at;
            }
        }
        at += 1;
        if !is_separator(tokens, at) {
            found.push(path);
            return at;
        }
        at += 2;
    }
}

/// Whether `::` is at this place.
fn is_separator(tokens: &[TokenTree], at: usize) -> bool {
    is_colon(tokens.get(at)) && is_colon(tokens.get(at + 1))
}

fn is_colon(token: Option<&TokenTree>) -> bool {
    matches!(token, Some(TokenTree::Punct(sign)) if sign.as_char() == ':')
}

fn is_word(token: Option<&TokenTree>, expected: &str) -> bool {
    matches!(token, Some(TokenTree::Ident(word)) if word == expected)
}

#[test]
fn uses_of_later_modules_are_found_in_every_form() {
    let order = Order { folder: "", parent: &[], modules: &["low", "middle", "high"] };
    let parent =
        "mod high; mod low; mod middle; pub use high::{Top, deep::Deeper}; pub use other::External; struct Own;";
    let wrong = |file: &str, text: &str| wrong_uses(&order, parent, &[(file, text.to_owned())]);
    for (file, text) in [
        ("high.rs", "use crate::{low::A, middle::{self, B}}; use crate::Top;"),
        ("middle/inner.rs", "use super::other; use super::super::low; use crate::External; pub(crate) fn f() {}"),
        ("low.rs", "//! crate::high\n fn f() { \"crate::high\"; self::g() } mod tests { use super::*; use super::f; }"),
        ("lib.rs", "use crate::high;"),
    ] {
        assert_eq!(wrong(file, text), [""; 0], "{file}");
    }
    for (file, text, arrow) in [
        ("low.rs", "use crate::high::A;", "`low` -> `high`"),
        ("low.rs", "use crate::{low::A, middle::{self, B}};", "`low` -> `middle`"),
        ("low/inner.rs", "fn f() { g(crate::middle::B::new()) }", "`low` -> `middle`"),
        ("middle.rs", "use crate::Top;", "`middle` -> `high`"),
        ("middle.rs", "use crate::{low, Deeper};", "`middle` -> `high`"),
        ("middle.rs", "use super::high;", "`middle` -> `high`"),
        ("middle.rs", "mod tests { use super::super::high; }", "`middle` -> `high`"),
        ("high.rs", "use crate::Own;", "`high` -> `Own`"),
    ] {
        let found = wrong(file, text);
        assert!(found.iter().any(|line| line.contains(file) && line.contains(arrow)), "{text}: {found:?}");
    }
}
