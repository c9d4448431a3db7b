//! The client with a server that sends scripted responses, so that every failure can be tested. The tests of the
//! command line use the client with a real broker.

mod calls;
mod fake_server;
mod follow;
mod groups;
mod producer;
mod transactions;
