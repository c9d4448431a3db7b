//! The baseline servers: minimal axum handlers for the same responses, with the same runtime and hyper settings.

use std::io::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::{fs::File, os::unix::fs::FileExt, sync::Arc};

use axum::Router;
use axum::body::Bytes;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::net::TcpListener;
use tower_http::services::ServeFile;

use crate::measuring::process::Server;

/// If this variable names a directory, the bench is the bare server.
pub(crate) const DIR_VARIABLE: &str = "LEVADA_BENCH_BARE_DIR";

/// Starts the bench again as the bare server over `dir`, and waits until it is ready.
pub(crate) fn start(dir: &Path) -> Server {
    let mut command = Command::new(std::env::current_exe().expect("this program has a path"));
    Server::spawn(command.arg("http").env(DIR_VARIABLE, dir), |line| line.trim().parse().ok())
}

/// Prints its port, and serves until the process is stopped.
pub(crate) fn serve(dir: PathBuf) {
    // The settings of `levada serve`.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        writeln!(std::io::stdout(), "{}", listener.local_addr().expect("it is bound").port())
            .expect("the bench listens");
        let router = router(dir);
        loop {
            let (stream, _) = listener.accept().await.expect("connections come");
            stream.set_nodelay(true).expect("a fresh socket");
            let service = hyper_util::service::TowerToHyperService::new(router.clone());
            let io = hyper_util::rt::TokioIo::new(stream);
            tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(io, service).with_upgrades());
        }
    })
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields are parsed, which is the work that is compared")]
struct Record<'a> {
    #[serde(borrow, default)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: &'a RawValue,
}

#[derive(Deserialize)]
struct Records<'a> {
    #[serde(borrow)]
    records: Vec<Record<'a>>,
}

struct Sink {
    file: File,
    end: Mutex<u64>,
}

impl Sink {
    fn append(&self, bytes: &[u8]) {
        let mut end = self.end.lock().expect("no panic");
        self.file.write_all_at(bytes, *end).expect("the disk takes it");
        *end += bytes.len() as u64;
    }
}

/// Deserializes the body into the records' struct with raw values, and responds.
async fn json(body: Bytes) -> impl IntoResponse {
    match serde_json::from_slice::<Records<'_>>(&body) {
        Ok(parsed) => {
            let answer = format!("{{\"records\":{}}}", parsed.records.len());
            (StatusCode::OK, [(header::CONTENT_TYPE, "application/json")], answer)
        }
        Err(error) => (StatusCode::BAD_REQUEST, [(header::CONTENT_TYPE, "text/plain")], error.to_string()),
    }
}

/// Like [`json`], but first appends the body to a file, as any broker must before it responds.
async fn stored_json(State(sink): State<Arc<Sink>>, body: Bytes) -> impl IntoResponse {
    sink.append(&body);
    json(body).await
}

/// Reads the body, takes its CRC-32C, writes it to the end of a file, and responds.
async fn batches(State(sink): State<Arc<Sink>>, body: Bytes) -> impl IntoResponse {
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &body);
    sink.append(&body);
    format!("{{\"crc\":{crc}}}")
}

/// Sends the client's first message back to it, repeatedly.
async fn repeat(upgrade: WebSocketUpgrade) -> impl IntoResponse {
    upgrade.on_upgrade(|mut socket| async move {
        let Some(Ok(message)) = socket.recv().await else { return };
        while socket.send(message.clone()).await.is_ok() {}
    })
}

/// The bare server over a directory: `out` in it is what `GET /out` sends.
fn router(dir: PathBuf) -> Router {
    let file = File::options().create(true).truncate(true).read(true).write(true).open(dir.join("in")).expect("a file");
    let sink = Arc::new(Sink { file, end: Mutex::new(0) });
    Router::new()
        .route("/json", post(json))
        .route("/stored-json", post(stored_json))
        .route("/batches", post(batches))
        .route("/ws", get(repeat))
        .route_service("/out", ServeFile::new(dir.join("out")))
        .layer(DefaultBodyLimit::max(64 << 20))
        .with_state(sink)
}
