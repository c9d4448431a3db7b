//! A client for tests and benches: it sends any request in any version, and panics when something is wrong.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use levada_tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::codec::{API_VERSIONS_KEY, ApiRequest, Decoder, Encoder, Wire};

/// Long enough for a very busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// One connection. Its client id is `test`.
pub struct TestClient {
    stream: Stream,
    last_id: i32,
}

/// A request that was sent.
pub struct SentRequest<R> {
    version: i16,
    correlation_id: i32,
    request: std::marker::PhantomData<R>,
}

impl TestClient {
    pub async fn connect(address: SocketAddr) -> Self {
        Self::over(Stream::Plain(TcpStream::connect(address).await.expect("the broker listens")))
    }

    /// Uses an open connection, which may have TLS.
    pub fn over(stream: Stream) -> Self {
        stream.tcp().set_nodelay(true).expect("the socket is open");
        Self { stream, last_id: 0 }
    }

    /// Sends a request in its newest version, and waits for the response.
    pub async fn call<R: ApiRequest>(&mut self, request: &R) -> R::Response {
        self.call_in(*R::API.versions.end(), request).await
    }

    /// Sends a request, and waits for the response.
    pub async fn call_in<R: ApiRequest>(&mut self, version: i16, request: &R) -> R::Response {
        let sent = self.send(version, request).await;
        self.receive(sent).await
    }

    pub async fn send<R: ApiRequest>(&mut self, version: i16, request: &R) -> SentRequest<R> {
        self.last_id += 1;
        assert!(self.send_bytes(&Self::frame(version, self.last_id, request)).await, "the connection is open");
        SentRequest { version, correlation_id: self.last_id, request: std::marker::PhantomData }
    }

    /// Waits for the next response, which must be that to `sent`.
    pub async fn receive<R: ApiRequest>(&mut self, sent: SentRequest<R>) -> R::Response {
        let frame = self.receive_frame().await.expect("the connection is open");
        let mut input = Decoder::new(frame, sent.version, R::API.is_flexible(sent.version));
        assert_eq!(input.read(), Ok(sent.correlation_id), "responses have the order of the requests");
        if R::API.key != API_VERSIONS_KEY {
            input.structure(&[], &mut []).expect("a valid header");
        }
        let response = input.read().expect("a valid response");
        assert!(input.into_rest().is_empty(), "nothing follows the response");
        response
    }

    /// The whole frame of a request, with its length.
    pub fn frame<R: ApiRequest>(version: i16, correlation_id: i32, request: &R) -> Vec<u8> {
        let mut header = Encoder::new(0, false);
        for value in [&0_i32 as &dyn Wire, &R::API.key, &version, &correlation_id, &"test".to_owned()] {
            value.encode(&mut header);
        }
        let mut body = Encoder::new(version, R::API.is_flexible(version));
        body.structure(&[], &[], &[]);
        request.encode(&mut body);
        let mut frame = [header.into_pieces(), body.into_pieces()].concat().concat();
        let length = u32::try_from(frame.len() - 4).expect("below 4 GiB");
        frame[..4].copy_from_slice(&length.to_be_bytes());
        frame
    }

    /// Sends any bytes. Returns false if the broker has closed the connection.
    pub async fn send_bytes(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).await.is_ok() && self.stream.flush().await.is_ok()
    }

    /// The next frame without its length; none if the broker has closed the connection.
    pub async fn receive_frame(&mut self) -> Option<BytesMut> {
        let length = timeout(RESPONSE_TIMEOUT, self.stream.read_u32()).await.expect("a response in time").ok()?;
        let mut frame = BytesMut::zeroed(length as usize);
        self.stream.read_exact(&mut frame).await.ok()?;
        Some(frame)
    }
}
