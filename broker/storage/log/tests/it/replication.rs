//! Logs that follow each other as the replicas of a partition do: after any elections, cuts, crashes and compactions
//! they are equal up to the high watermark.

mod agreement;
mod crash;
mod pair;
mod planted;
mod rules;
