//! Tests of the operators: worked examples, random runs against a naive model, and single rules.

mod clock;
mod entries;
mod examples;
mod exceptions;
mod join_model;
mod joins;
mod model;
mod queries;
mod random_joins;
mod random_runs;
mod rules;
mod sliding;
mod sql_aggregates;
mod state_file;
mod stateful;
mod support;
