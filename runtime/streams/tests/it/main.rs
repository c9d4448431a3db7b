//! Tests of the window operator: worked examples, random runs against a naive model, and single rules.

mod eviction;
mod examples;
mod model;
mod queries;
mod random_runs;
mod rules;
mod sliding;
mod support;
