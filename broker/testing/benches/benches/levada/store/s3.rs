//! An S3 server in memory, with the latency of a real one. It has only the calls that these benches cause, and checks
//! no signature.
//!
//! A real server would take too much of the cores that it shares with the broker. `.ci/store` tests with one.

use std::collections::{BTreeMap, HashMap};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::ListenerExt as _;
use futures_util::StreamExt as _;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::cores::use_idle_cores;

pub(crate) const URL: &str = "s3://bench/levada";
const DELAY: Duration = Duration::from_millis(30);

/// An S3 server that serves on loopback until it is dropped.
pub(crate) struct S3 {
    pub(crate) endpoint: String,
    bucket: Arc<Bucket>,
    _runtime: Runtime,
}

#[derive(Default)]
struct Bucket {
    objects: Mutex<BTreeMap<String, Bytes>>,
    drops_records: AtomicBool,
    put_bytes: AtomicU64,
    got_bytes: AtomicU64,
}

impl S3 {
    pub(crate) fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(use_idle_cores)
            .enable_all()
            .build()
            .expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a free port");
        let endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
        let bucket = Arc::default();
        let router = Router::new().route("/bench", get(list)).route("/bench/{*key}", get(read).put(write));
        let listener = listener.tap_io(|stream| stream.set_nodelay(true).expect("a fresh socket"));
        runtime.spawn(axum::serve(listener, router.with_state(Arc::clone(&bucket))).into_future());
        Self { endpoint, bucket, _runtime: runtime }
    }

    /// Keeps later objects of tiers empty. New memory for them would take time from the cores of the broker.
    pub(crate) fn drop_new_records(&self) {
        self.bucket.drops_records.store(true, Ordering::Relaxed);
    }

    /// The bytes of all PUTs, and of the GETs of ranges, with which a broker reads cold records.
    pub(crate) fn traffic(&self) -> [u64; 2] {
        [&self.bucket.put_bytes, &self.bucket.got_bytes].map(|bytes| bytes.load(Ordering::Relaxed))
    }
}

async fn write(State(bucket): State<Arc<Bucket>>, Path(key): Path<String>, body: Body) -> Response {
    let is_kept = !(bucket.drops_records.load(Ordering::Relaxed) && key.ends_with(".batches"));
    let mut object = Vec::with_capacity(body.size_hint().lower() as usize);
    let mut pieces = body.into_data_stream();
    while let Some(piece) = pieces.next().await {
        let Ok(piece) = piece else { return StatusCode::BAD_REQUEST.into_response() };
        bucket.put_bytes.fetch_add(piece.len() as u64, Ordering::Relaxed);
        if is_kept {
            object.extend_from_slice(&piece);
        }
    }
    delay().await;
    bucket.objects.lock().expect("no panic").insert(key, object.into());
    [(header::ETAG, "\"1\"")].into_response()
}

async fn read(State(bucket): State<Arc<Bucket>>, Path(key): Path<String>, headers: HeaderMap) -> Response {
    delay().await;
    let Some(object) = bucket.objects.lock().expect("no panic").get(&key).cloned() else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let Some((first, last)) = range(&headers) else { return object.into_response() };
    let part = object.slice(first..=last);
    bucket.got_bytes.fetch_add(part.len() as u64, Ordering::Relaxed);
    let range = [(header::CONTENT_RANGE, format!("bytes {first}-{last}/{}", object.len()))];
    (StatusCode::PARTIAL_CONTENT, range, part).into_response()
}

async fn list(State(bucket): State<Arc<Bucket>>, Query(query): Query<HashMap<String, String>>) -> String {
    delay().await;
    let objects = bucket.objects.lock().expect("no panic");
    let entries = objects.iter().filter(|(key, _)| key.starts_with(&query["prefix"])).map(|(key, object)| {
        let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
        format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", object.len())
    });
    format!("<ListBucketResult>{}</ListBucketResult>", entries.collect::<String>())
}

fn range(headers: &HeaderMap) -> Option<(usize, usize)> {
    let (first, last) = headers.get(header::RANGE)?.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
    first.parse().ok().zip(last.parse().ok())
}

async fn delay() {
    #[expect(clippy::disallowed_methods, reason = "it stands for the latency of a store")]
    tokio::time::sleep(DELAY).await;
}
