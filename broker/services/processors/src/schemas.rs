//! How the versions of a schema fit the columns of SQL. Not here: how records are decoded (`steps::decoding`).

pub(crate) mod mismatches;
pub(crate) mod shapes;
pub(crate) mod versions;
