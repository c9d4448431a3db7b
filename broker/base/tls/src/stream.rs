//! A connection with or without TLS, and how its first bytes tell which.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper_util::client::legacy::connect::{Connected, Connection};
use levada_access::{ExternalIdentity, Fingerprint, LoginError};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsStream};

use crate::certificate::identity;

/// The protocol that nodes offer to each other (ALPN).
pub(crate) const PEER_PROTOCOL: &[u8] = b"levada-peer";
/// The whole extension of a `ClientHello` that offers only that protocol.
const PEER_EXTENSION: &[u8] = b"\x00\x10\x00\x0e\x00\x0c\x0blevada-peer";
/// The type of TLS's first record. No request of HTTP begins with it, and a frame of Kafka would exceed every limit.
const HANDSHAKE: u8 = 0x16;

/// The protocol with which a client begins a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Plain,
    /// The TLS of a client.
    Tls,
    /// The TLS of another node.
    Peer,
}

/// A connection with or without TLS.
pub enum Stream {
    /// Bytes that are [mapped](levada_sendfile::map) go straight from their file to the socket.
    Plain(TcpStream),
    /// A TLS connection whose handshake is complete.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Protocol {
    /// How many of the first bytes [`of`](Self::of) needs. The `ClientHello` of a node is shorter, so it is one packet.
    pub const PEEK_BYTES: usize = 512;

    /// The protocol of a connection that begins with these bytes.
    pub fn of(start: &[u8]) -> Self {
        match start {
            [HANDSHAKE, rest @ ..] if rest.windows(PEER_EXTENSION.len()).any(|part| part == PEER_EXTENSION) => {
                Self::Peer
            }
            [HANDSHAKE, ..] => Self::Tls,
            _ => Self::Plain,
        }
    }

    /// Waits for the first bytes of a connection, and leaves them unread.
    ///
    /// # Errors
    /// When the connection breaks.
    pub async fn peek(stream: &TcpStream) -> io::Result<Self> {
        let mut start = [0; Self::PEEK_BYTES];
        let length = stream.peek(&mut start).await?;
        Ok(Self::of(&start[..length]))
    }
}

impl Stream {
    /// Boxed, so that a connection does not keep the memory of its handshake.
    pub(crate) fn accept(
        stream: TcpStream,
        config: Arc<ServerConfig>,
    ) -> Pin<Box<dyn Future<Output = io::Result<Self>> + Send>> {
        Box::pin(async { Ok(Self::Tls(Box::new(TlsAcceptor::from(config).accept(stream).await?.into()))) })
    }

    pub fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// The socket below it.
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => stream.get_ref().0,
        }
    }

    /// The identity in the client's certificate, if it has sent one.
    pub fn client_identity(&self) -> Option<Result<ExternalIdentity, LoginError>> {
        self.other_end(Protocol::Tls).map(identity)
    }

    /// The key that the other end has proved to own, if it claims to be a node.
    pub fn node_key(&self) -> Option<Fingerprint> {
        self.other_end(Protocol::Peer).map(|key| Fingerprint::of(key))
    }

    /// The certificate of the other end, if that end speaks `protocol`.
    fn other_end(&self, protocol: Protocol) -> Option<&CertificateDer<'static>> {
        let Self::Tls(stream) = self else { return None };
        let state = stream.get_ref().1;
        let certificate = state.peer_certificates()?.first()?;
        let spoken = if state.alpn_protocol() == Some(PEER_PROTOCOL) { Protocol::Peer } else { Protocol::Tls };
        (spoken == protocol).then_some(certificate)
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            // Many clients close without `close_notify`. HTTP and Kafka have lengths, so they notice a cut by
            // themselves.
            Self::Tls(stream) => match Pin::new(stream).poll_read(cx, buf) {
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
                read => read,
            },
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => levada_sendfile::poll_write_vectored(stream, cx, &[IoSlice::new(data)]),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, data),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => levada_sendfile::poll_write_vectored(stream, cx, parts),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
