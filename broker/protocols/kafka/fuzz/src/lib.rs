//! What must hold for any bytes that a client sends. The fuzz targets and the ordinary tests share this crate.

mod decode;
mod sasl;

pub use decode::decode;
pub use sasl::{SERVER_NONCE, parse};
