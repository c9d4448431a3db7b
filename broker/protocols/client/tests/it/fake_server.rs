//! A server that sends prepared responses, in the order of the requests, and records the requests.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// What the server does after it has read a request.
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    /// Responds with this status, media type and body.
    Body(u16, &'static str, String),
    /// Closes the connection.
    HangUp,
    /// Never responds.
    Silence,
    /// Responds with an event stream of this text, and closes it.
    Events(String),
    /// Redirects to this address.
    Redirect(&'static str),
}

impl Reply {
    pub(crate) fn json(body: impl Into<String>) -> Self {
        Self::Body(200, "application/json", body.into())
    }

    pub(crate) fn problem(problem: &levada_api::Problem) -> Self {
        let body = serde_json::to_string(problem).expect("a problem is JSON");
        Self::Body(problem.status, "application/problem+json", body)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    pub(crate) line: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
}

impl Request {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n == name).map(|(_, value)| value.as_str())
    }

    /// The `value` of each record in a JSON body.
    pub(crate) fn values(&self) -> Vec<String> {
        let body: serde_json::Value = serde_json::from_str(&self.body).expect("the body is JSON");
        body["records"]
            .as_array()
            .expect("there are records")
            .iter()
            .map(|record| record["value"].to_string())
            .collect()
    }
}

/// The server. When it has sent all responses, `otherwise` chooses the next ones.
pub(crate) struct FakeServer {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl FakeServer {
    pub(crate) async fn new(replies: Vec<Reply>, otherwise: fn(&Request) -> Reply) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let requests = Arc::new(Mutex::new(Vec::new()));
        let replies = Arc::new(Mutex::new(VecDeque::from(replies)));
        let log = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(respond(stream, Arc::clone(&log), Arc::clone(&replies), otherwise));
            }
        });
        Self { url, requests }
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.requests.lock().expect("no test panics with it").clone()
    }
}

async fn respond(
    stream: TcpStream,
    log: Arc<Mutex<Vec<Request>>>,
    replies: Arc<Mutex<VecDeque<Reply>>>,
    otherwise: fn(&Request) -> Reply,
) {
    let mut stream = BufReader::new(stream);
    while let Some(request) = read(&mut stream).await {
        log.lock().expect("no test panics with it").push(request.clone());
        let reply = replies.lock().expect("no test panics with it").pop_front();
        let (head, body) = match reply.unwrap_or_else(|| otherwise(&request)) {
            Reply::HangUp => return,
            Reply::Silence => std::future::pending().await,
            Reply::Body(status, kind, body) => {
                (format!("{status} X\r\ncontent-type: {kind}\r\ncontent-length: {}", body.len()), body)
            }
            Reply::Redirect(to) => (format!("308 X\r\nlocation: {to}\r\ncontent-length: 0"), String::new()),
            Reply::Events(body) => ("200 OK\r\ncontent-type: text/event-stream\r\nconnection: close".to_owned(), body),
        };
        let closes = head.contains("connection: close");
        let response = format!("HTTP/1.1 {head}\r\n\r\n{body}");
        if stream.write_all(response.as_bytes()).await.is_err() || closes {
            return;
        }
    }
}

async fn read(stream: &mut BufReader<TcpStream>) -> Option<Request> {
    let mut request = Request::default();
    stream.read_line(&mut request.line).await.ok().filter(|count| *count > 0)?;
    request.line.truncate(request.line.trim_end().len());
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await.ok()?;
        let Some((name, value)) = line.trim_end().split_once(": ") else { break };
        request.headers.push((name.to_ascii_lowercase(), value.to_owned()));
    }
    if let Some(length) = request.header("content-length") {
        let mut body = vec![0; length.parse().expect("a length")];
        stream.read_exact(&mut body).await.ok()?;
        request.body = String::from_utf8(body).expect("tests send text");
    } else if request.header("transfer-encoding").is_some() {
        request.body = read_chunks(stream).await?;
    }
    Some(request)
}

async fn read_chunks(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let mut body = Vec::new();
    loop {
        let mut size = String::new();
        stream.read_line(&mut size).await.ok()?;
        let size = usize::from_str_radix(size.trim_end(), 16).expect("a chunk's size");
        let mut chunk = vec![0; size + 2];
        stream.read_exact(&mut chunk).await.ok()?;
        if size == 0 {
            return Some(String::from_utf8(body).expect("tests send text"));
        }
        body.extend_from_slice(&chunk[..size]);
    }
}
