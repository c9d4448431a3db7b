//! The quorum.
