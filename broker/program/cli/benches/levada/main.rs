//! The benches of the whole program: `cargo bench --bench levada -- SUBJECT [NAME…]`. Without a subject, all of them run.
//!
//! Each subject is a module, which lists its measurements and options. They share one binary, because each binary costs a link.

mod cluster;
mod http;
mod instructions;
mod measuring;
mod modules;
mod scale;
mod store;
mod streams;
mod viewers;

const SUBJECTS: [(&str, fn()); 8] = [
    ("http", http::run),
    ("streams", streams::run),
    ("modules", modules::run),
    ("cluster", cluster::run),
    ("scale", scale::run),
    ("store", store::run),
    ("viewers", viewers::run),
    ("instructions", instructions::run),
];

fn main() {
    let Some(wanted) = measuring::arguments().next() else {
        return SUBJECTS.iter().for_each(|(_, run)| run());
    };
    match SUBJECTS.iter().find(|(name, _)| *name == wanted) {
        Some((_, run)) => run(),
        None => panic!("invalid subject {wanted:?}: expected one of {}", SUBJECTS.map(|(name, _)| name).join(", ")),
    }
}
