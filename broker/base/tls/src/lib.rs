//! TLS for all listeners of a node: the certificate for clients with its reload, client certificates, and the keys of nodes.
//! Also the words for a failed handshake, which the clients of TLS share.
//!
//! Not here: time-outs of handshakes, which each listener has, and who may do what (`levada_access`).

mod acceptor;
mod authority;
mod certificate;
mod files;
mod handshake_error;
mod nodes;
mod stream;
#[cfg(feature = "testing")]
pub mod testing;

pub use acceptor::{Acceptor, CertificateSource};
pub use authority::AUTHORITY_FILE;
pub use files::{TlsError, write_private_file};
pub use handshake_error::HandshakeError;
pub use nodes::NodeTls;
pub use stream::{Protocol, Stream};

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
