//! Native tests of modules. The host's tests run the same modules as WebAssembly, and compare them with the broker's
//! side of the contract.
//!
//! The modules are included by path, because no library can have them: `export!` must be in the crate that defines the
//! module's type, and a crate exports only one module to WebAssembly.

#[path = "../../../../runtime/fixtures/guests/examples/bare.rs"]
mod bare;
#[path = "../../../../runtime/fixtures/guests/examples/everything.rs"]
mod everything;
#[path = "../../../../runtime/fixtures/guests/examples/rewrite.rs"]
mod rewrite;
#[path = "../../../../runtime/fixtures/guests/examples/scripted.rs"]
mod scripted;
mod stateful;
mod traits;
