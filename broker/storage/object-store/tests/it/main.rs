//! The store from outside: one program, a file for each subject.

mod cache;
mod damage;
mod double;
mod manifests;
mod names;
mod options;
mod partition;
mod reads;
mod s3;
mod suite;
