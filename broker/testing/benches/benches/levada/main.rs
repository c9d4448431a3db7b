//! The benches of the whole program: `cargo bench -p levada-benches -- SUBJECT [CASE…]`.
//!
//! They measure the program that `LEVADA_PROGRAM` names, by default the one of
//! `cargo build --profile dist -p levada-cli`. `LEVADA_BENCH_IN` is a folder on the disk under test, by default in the
//! target folder.
//!
//! Each subject is a module, which lists its cases and options. They share one binary, because each binary costs a
//! link.

mod cluster;
mod http;
#[cfg(feature = "instructions")]
mod instructions;
mod live;
mod measuring;
mod mirrors;
mod modules;
mod scale;
mod store;
mod streams;
mod viewers;

const SUBJECTS: &[(&str, fn())] = &[
    ("http", http::run),
    ("streams", streams::run),
    ("modules", modules::run),
    ("cluster", cluster::run),
    ("scale", scale::run),
    ("store", store::run),
    ("viewers", viewers::run),
    ("live", live::run),
    ("mirrors", mirrors::run),
    #[cfg(feature = "instructions")]
    ("instructions", instructions::run),
];

fn main() {
    let wanted = measuring::arguments().next().unwrap_or_default();
    let Some((_, run)) = SUBJECTS.iter().find(|(name, _)| *name == wanted) else {
        let names: Vec<_> = SUBJECTS.iter().map(|(name, _)| *name).collect();
        panic!("invalid subject {wanted:?}: expected one of {}", names.join(", "));
    };
    run();
    measuring::check_names();
}
