//! The calls of clients. Each checks the permissions of the principal, and calls the part that does the work.

mod forecast;
mod modules;
mod processors;
mod rebuilds;
mod warnings;
