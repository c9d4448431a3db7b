//! Tests of the operators: worked examples, random runs against a naive model, and single rules.

mod clock;
mod entries;
mod examples;
mod exceptions;
mod join_model;
mod joins;
mod model;
mod owed_rows;
mod queries;
mod random_joins;
mod random_runs;
mod real_time;
mod rules;
mod sliding;
mod sql_aggregates;
mod state_file;
mod stateful;
mod support;
