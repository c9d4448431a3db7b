//! Gives `cargo run` the features of the tests, so that `cargo test` compiles no library again. The crate has only its
//! manifest.
//!
//! Cargo joins the features of all selected packages, and a command without `--package` selects the program and this
//! crate. The program then has the hooks of tests, such as planted faults and tokio's paused clock. Only code can use a
//! hook: no flag, variable or request reaches one. `cargo install` and the packages select `levada-cli` alone, so their
//! program has no hooks.
