//! Sends calls to other nodes. A connection has one call at a time, so a call that waits delays no other.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::uri::Scheme;
use http::{HeaderValue, Request, Response, Uri, header};
use hyper::body::Incoming;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use levada_access::{Fingerprint, NodeKeys, Prover};
use levada_engine::{
    JOIN_SECRET_CALLS, PeerError, PeerFuture, PeerMessage, PeerTls, Peers, STANDING_CALL, TLS_CALL_PREFIX,
};
use levada_model::limits::PEER_BODY_BYTES_MAX;
use levada_tls::{NodeTls, Stream};
use tokio::net::TcpStream;
use tokio::sync::SetOnce;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tower::{BoxError, Service};

use super::{JOIN_PROOF, MESSAGE, MessageBody, PATH_PREFIX, REJECTION, join_proof, read_body};
use crate::options::ClusterSecret;

/// Shorter than the deadlines of client requests, so that a call to an unreachable machine ends as "not sent".
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Shorter than the time after which the other node closes an idle connection: a call must not meet that.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of idle connections to one node.
const IDLE_CONNECTIONS_MAX: usize = 256;

/// The HTTP transport for calls between nodes.
pub(crate) struct HttpPeers {
    client: Client<Connector, MessageBody>,
    /// Names this node in the logs of proxies.
    user_agent: HeaderValue,
    secret: Option<ClusterSecret>,
    keys: Option<Arc<Keys>>,
    first_call: Arc<SetOnce<()>>,
}

/// The keys of the nodes, as the engine sees them.
struct Keys(Arc<NodeTls>);

/// Connects to a node, with TLS if the URL has https.
#[derive(Clone)]
struct Connector {
    tcp: HttpConnector,
    tls: Option<Arc<NodeTls>>,
}

impl HttpPeers {
    /// Creates the transport. Its first use sets `first_call`: from then on, the node has peers.
    pub(crate) fn new(
        listen: SocketAddr,
        secret: Option<ClusterSecret>,
        tls: Option<Arc<NodeTls>>,
        first_call: Arc<SetOnce<()>>,
    ) -> Self {
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(Connector { tcp: connector, tls: tls.clone() });
        let keys = tls.map(|tls| Arc::new(Keys(tls)));
        let user_agent = format!("levada/{} ({listen})", env!("CARGO_PKG_VERSION"));
        Self { client, user_agent: user_agent.try_into().expect("an address is plain text"), secret, keys, first_call }
    }
}

impl Peers for HttpPeers {
    fn call(&self, address: &str, name: &'static str, message: PeerMessage) -> PeerFuture {
        // It fails for all later calls.
        let _ = self.first_call.set(());
        if let Some(keys) = self.keys.as_ref().filter(|keys| keys.may_call_any_key(name)) {
            return Box::pin(call_any_key(keys.0.clone(), address.to_owned(), name, message));
        }
        let is_tls =
            self.keys.as_ref().is_some_and(|keys| keys.keys().is_required || name.starts_with(TLS_CALL_PREFIX));
        let scheme = if is_tls { "https" } else { "http" };
        let mut request = Request::post(format!("{scheme}://{address}{PATH_PREFIX}{name}"))
            .header(header::CONTENT_TYPE, MESSAGE)
            .header(header::USER_AGENT, &self.user_agent);
        if !is_tls && let Some(secret) = self.secret.as_ref() {
            request = request.header(header::AUTHORIZATION, secret.authorization());
        }
        let response = match request.body(MessageBody(message.into_chunks().into_iter())) {
            Ok(request) => Ok(self.client.request(request)),
            Err(error) => Err(PeerError::NotSent(format!("invalid address {address:?}: {error}"))),
        };
        Box::pin(async move { read_response(response?.await.map_err(|error| send_error(&error))?).await })
    }

    fn tls(&self) -> Option<Arc<dyn PeerTls>> {
        Some(self.keys.clone()?)
    }
}

impl Keys {
    /// Whether a call may go to a node whose key is not known.
    fn may_call_any_key(&self, name: &str) -> bool {
        let has_secret = self.0.join_secrets().is_some();
        if name == STANDING_CALL {
            has_secret || self.keys().is_required
        } else {
            has_secret && JOIN_SECRET_CALLS.contains(&name)
        }
    }
}

impl PeerTls for Keys {
    fn own_key(&self) -> Result<Fingerprint, String> {
        self.0.own_key().map_err(|error| error.to_string())
    }

    fn keys(&self) -> Arc<NodeKeys> {
        self.0.keys()
    }

    fn offer_keys(&self, keys: &Arc<NodeKeys>) {
        self.0.offer_keys(keys);
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<TokioIo<Stream>, BoxError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(cx).map_err(BoxError::from)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tls = if uri.scheme() == Some(&Scheme::HTTPS) { self.tls.clone() } else { None };
        let connecting = self.tcp.call(uri);
        Box::pin(async move {
            let stream = connecting.await?.into_inner();
            Ok(TokioIo::new(match tls {
                Some(tls) => timeout(CONNECT_TIMEOUT, tls.connect(stream)).await??,
                None => Stream::Plain(stream),
            }))
        })
    }
}

/// Makes one call on a connection of its own, because the proofs depend on the key of the other end. The request is
/// sent before that end has proved anything, so it must have no secret.
async fn call_any_key(
    tls: Arc<NodeTls>,
    address: String,
    name: &str,
    message: PeerMessage,
) -> Result<PeerMessage, PeerError> {
    let connecting = async { tls.clone().connect_any(TcpStream::connect(&address).await?).await };
    let stream = timeout(CONNECT_TIMEOUT, connecting).await.map_err(not_sent)?.map_err(not_sent)?;
    let secrets = tls.join_secrets().unwrap_or_default();
    let caller = tls.own_key().map_err(not_sent)?;
    let receiver = stream.node_key().ok_or_else(|| not_sent("no node answers there"))?;
    let request = Request::post(format!("{PATH_PREFIX}{name}"))
        .header(header::HOST, &address)
        .header(header::CONTENT_TYPE, MESSAGE)
        .header(JOIN_PROOF, secrets.prove(Prover::Caller, &caller, &receiver))
        .body(MessageBody(message.into_chunks().into_iter()))
        .map_err(not_sent)?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(not_sent)?;
    // The connection ends with this call.
    let mut running = JoinSet::new();
    running.spawn(connection);
    let response = sender.send_request(request).await.map_err(maybe_sent)?;
    let is_proved = secrets.accepts(join_proof(response.headers()), Prover::Receiver, &caller, &receiver)
        || (name == STANDING_CALL && tls.keys().contains(&receiver));
    // A rejection needs no proof: the caller only tries again.
    let message = read_response(response).await?;
    if is_proved { Ok(message) } else { Err(PeerError::Unproved(message.head)) }
}

/// The pool takes another connection if one closes before the first byte is written. So only a failure to connect is
/// left as proof that nothing was sent.
fn send_error(error: &legacy::Error) -> PeerError {
    let mut cause: &(dyn Error + 'static) = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    match (error.is_connect(), cause.downcast_ref::<io::Error>().map(io::Error::kind)) {
        (true, Some(io::ErrorKind::ConnectionRefused)) => PeerError::Refused,
        (true, _) => PeerError::NotSent(cause.to_string()),
        (false, _) => PeerError::MaybeSent(cause.to_string()),
    }
}

async fn read_response(response: Response<Incoming>) -> Result<PeerMessage, PeerError> {
    let (head, body) = response.into_parts();
    match head.headers.get(header::CONTENT_TYPE).and_then(|media| media.to_str().ok()) {
        Some(MESSAGE) => {
            PeerMessage::decode(read_body(body, PEER_BODY_BYTES_MAX).await.map_err(maybe_sent)?).map_err(maybe_sent)
        }
        Some(REJECTION) => {
            let body = read_body(body, PEER_BODY_BYTES_MAX).await.map_err(maybe_sent)?;
            Err(PeerError::Rejected(serde_json::from_slice(&body).map_err(maybe_sent)?))
        }
        // A proxy may have passed the call on.
        _ => Err(maybe_sent(format!("the address returned {}, and is no node of a Levada cluster", head.status))),
    }
}

fn not_sent(error: impl ToString) -> PeerError {
    PeerError::NotSent(error.to_string())
}

fn maybe_sent(error: impl ToString) -> PeerError {
    PeerError::MaybeSent(error.to_string())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    async fn error_of_call_to(address: impl ToString) -> PeerError {
        let peers = HttpPeers::new(([127, 0, 0, 1], 1).into(), None, None, Arc::default());
        let call = peers.call(&address.to_string(), "x", PeerMessage::default());
        call.await.expect_err("no node is there")
    }

    #[tokio::test]
    async fn a_call_without_a_connection_is_refused_or_not_sent() {
        let bound = TcpSocket::new_v4().expect("a socket");
        bound.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        assert_eq!(error_of_call_to(bound.local_addr().expect("it is bound")).await, PeerError::Refused);
        assert_matches!(error_of_call_to("no address").await, PeerError::NotSent(_));
    }

    #[tokio::test]
    async fn a_response_counts_only_with_the_proof_of_the_join_secret() {
        let dir = tempfile::tempdir().expect("a directory");
        let [caller, receiver] =
            ["a", "b"].map(|name| Arc::new(NodeTls::open(dir.path().join(name)).expect("no file")));
        let [caller_key, receiver_key] = [&caller, &receiver].map(|tls| tls.own_key().expect("a new key"));
        let [ours, other] =
            ["a", "b"].map(|letter| levada_access::JoinSecrets::parse(&letter.repeat(32)).expect("a secret"));
        caller.set_join_secrets(ours.clone());
        for (secrets, is_accepted) in [(ours, true), (other, false)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let serving = async {
                let (stream, _) = listener.accept().await.expect("a connection");
                let mut stream = receiver.clone().accept(stream).await.expect("a handshake");
                stream.read_u8().await.expect("a request");
                let proof = secrets.prove(Prover::Receiver, &caller_key, &receiver_key);
                let head = format!("HTTP/1.1 200 OK\r\ncontent-type: {MESSAGE}\r\n{JOIN_PROOF}: {proof}\r\n\r\n");
                let body = PeerMessage::default().into_chunks().concat();
                stream.write_all(&[head.into_bytes(), body].concat()).await.expect("it is open");
                stream.shutdown().await.expect("it is open");
                stream
            };
            let address = listener.local_addr().expect("it is bound").to_string();
            let (response, _open) =
                tokio::join!(call_any_key(caller.clone(), address, "x", PeerMessage::default()), serving);
            assert_eq!(response.is_ok(), is_accepted);
        }
    }

    #[tokio::test]
    async fn a_call_may_have_run_unless_the_node_itself_rejects_it() {
        for (response, may_have_run) in [
            (String::new(), true),
            ("HTTP/1.1 502 Bad Gateway\r\n\r\n".to_owned(), true),
            (format!("HTTP/1.1 200 OK\r\ncontent-type: {MESSAGE}\r\n\r\nno frame"), true),
            (format!("HTTP/1.1 503 Later\r\ncontent-type: {REJECTION}\r\n\r\n\"not-ready\""), false),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let serving = async {
                let (mut stream, _) = listener.accept().await.expect("a connection");
                stream.read_u8().await.expect("a request");
                stream.write_all(response.as_bytes()).await.expect("it is open");
                stream.shutdown().await.expect("it is open");
                stream
            };
            let (error, _open) = tokio::join!(error_of_call_to(listener.local_addr().expect("it is bound")), serving);
            assert_eq!(error.may_have_run(), may_have_run, "{response}: {error}");
        }
    }
}
