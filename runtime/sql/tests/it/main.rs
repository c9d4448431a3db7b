//! Tests of SQL through the public interface of the crate.

mod decisions;
mod expressions;
mod formats;
mod plans;
mod records;
mod rejections;
mod rows;
mod syntax;
mod work;
