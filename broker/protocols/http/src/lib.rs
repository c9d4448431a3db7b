//! The HTTP server, as a library: a [`Server`] with its [`ServerOptions`] and a [`Backend`] that is opened elsewhere.
//!
//! The modules depend on each other in one direction. From the bottom: `backend`, `options`, `metrics`, `readers`,
//! `record_texts`, `sample_ring`, `response`, `problems` (errors of the engine), `state`, `request`, `cursor`, `login`,
//! `openapi`, `peers` (calls between nodes), `connection` (sockets and what happens with every request), `routes` (a
//! folder for each subject, and the router) and `server`.
//! Not here: wire types (`levada_api`), and what the calls do (`levada_engine`, `levada_processors`, `levada_queries`).

#![cfg_attr(not(test), expect(unused_imports, reason = "some types are only named in the descriptions of handlers"))]

#[cfg(not(test))]
extern crate levada_no_openapi as utoipa;

mod backend;
mod connection;
mod cursor;
#[cfg(test)]
mod derived_document;
mod login;
mod metrics;
mod openapi;
mod options;
mod other_nodes;
mod parse_memory;
mod peers;
mod problems;
mod readers;
mod record_texts;
mod record_writer;
mod rejections;
mod request;
mod response;
mod routes;
mod sample_ring;
mod server;
mod state;

pub use backend::Backend;
pub use login::KeysUrl;
pub use options::{ClusterSecret, OidcOptions, OptionError, ServerOptions, WebFiles, is_loopback_host};
pub use server::{Server, StartError};
