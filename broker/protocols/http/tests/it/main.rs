//! Tests of the server over real sockets, with a file or folder for each subject.
//!
//! Requests of the interface go through [`harness::Harness`], which compares the responses with `openapi/v1.json`.

mod activity;
mod bodies;
mod compaction;
mod connections;
mod contract;
mod cors;
mod crowds;
mod decoding;
mod disk;
mod document;
mod groups;
mod harness;
mod heads;
mod heavy_work;
mod hosts;
mod inlets;
mod life;
mod log;
mod login;
mod media_types;
mod metrics;
mod mirrors;
mod modules;
mod pages;
mod permissions;
mod processors;
mod produce;
mod queues;
mod raw;
mod read;
mod redrive;
mod registry;
mod scenarios;
mod secured;
mod sql;
mod teams;
mod tickets;
mod transactions;
mod write_options;
mod ws;
