//! The real program over real sockets: every command as a user runs it, and the broker from its start to its end, also
//! by kill -9. `LEVADA_SOAK=N` makes the kill loops N times as long.

mod bench;
mod client;
mod cluster;
mod compaction;
mod config;
mod consume;
mod consume_group;
mod demo;
mod dlq;
mod group_support;
mod groups;
mod https;
mod inlets;
mod input;
mod installation;
mod interface;
mod kafka;
mod kill;
mod kill_group;
mod kill_transactions;
mod known_types;
mod lifetime;
mod log;
mod messages;
mod mirrors;
mod module_proofs;
mod modules;
#[cfg(target_os = "linux")]
mod old_records;
mod one_meaning;
mod produce;
mod program;
mod projects;
mod queues;
mod schemas;
mod security;
mod serve;
mod shutdown;
mod sql;
mod store;
mod tables;
mod tls;
mod topics;
mod transactions;
mod windows;
