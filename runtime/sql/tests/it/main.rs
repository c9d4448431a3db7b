//! Tests of SQL through the public interface of the crate.

mod expressions;
mod formats;
mod plans;
mod records;
mod rejections;
mod rows;
#[path = "../../fuzz/statements.rs"]
mod statements;
mod syntax;
mod work;
