//! What the parts of a cluster share: their common error, and the map in the metadata's images.

pub(crate) mod cluster_error;
pub(crate) mod shared_map;
