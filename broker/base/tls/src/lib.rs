//! TLS for all listeners of a node: the certificate for clients with its reload, client certificates, and the keys of
//! nodes. Also what its clients share: the words for a failed handshake, and the addresses that they may call.
//!
//! Not here: time-outs of handshakes, which each listener has, and who may do what (`levada_access`).

mod acceptor;
mod allow_list;
mod authority;
mod certificate;
mod files;
mod handshake_error;
mod nodes;
mod stream;
#[cfg(feature = "testing")]
pub mod testing;

pub use acceptor::{Acceptor, CertificateSource};
pub use allow_list::{AllowEntry, AllowEntryError, AllowList, Destination, Interface};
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
