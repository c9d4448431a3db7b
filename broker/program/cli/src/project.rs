//! `levada apply` and `levada export`: a folder with the definitions of a broker.
//!
//! Each kind of definition has a file that plans its steps and exports it. Not here: the plan of SQL, which the broker
//! makes.

mod apply;
mod export;
mod folder;
mod grants;
mod inlets;
pub(crate) mod losses;
mod manifest;
mod members;
mod mirrors;
mod modules;
mod new_folder;
mod plan;
mod processors;
mod queues;
mod schemas;
mod statements;
mod topics;

pub(crate) use apply::{ApplyCommand, apply};
pub(crate) use export::{ExportCommand, export};
