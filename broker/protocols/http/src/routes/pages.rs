//! The files for browsers: the dashboard, or a plain page if the program has none.
//!
//! Not here: how the dashboard is built (`levada_dashboard`), and `/docs` (`docs`).

use std::io::Write;
use std::sync::Arc;

use axum::Router;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::{HeaderMap, HeaderName, StatusCode, header};
use levada_api::media::{JSON, OCTET_STREAM};
use levada_model::Principal;
use levada_threads::{CpuWork, run_for};
use sha2::{Digest, Sha256};
use tokio::sync::OnceCell;

use crate::options::WebFiles;
use crate::state::AppState;

/// Pages load only their own files and connect only to this server. They have no inline scripts or styles.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; worker-src 'self'; \
    img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const INDEX: &str = "/index.html";
/// The addresses of the dashboard's screens. All get the index, whose script reads the address.
const SCREENS: [&str; 3] = ["/ui", "/ui/", "/ui/{*screen}"];
/// The modules for users' pages. They are public, so a page of any origin may import them.
const CLIENT: &str = "/client/";
/// The names of the files in this folder contain a hash of their content, so they never change.
const HASHED: &str = "/assets/";

const PLAIN: WebFiles = &[
    (INDEX, include_bytes!("pages/plain.html")),
    ("/plain.css", include_bytes!("pages/plain.css")),
    ("/plain.js", include_bytes!("pages/plain.js")),
];

/// A route for each file. They also work while the engine opens.
pub(super) fn routes(dashboard: WebFiles) -> Router<AppState> {
    let mut router = Router::new();
    for &(path, content) in files(dashboard) {
        let file = Arc::new(WebFile { path, content, encoding: OnceCell::new() });
        let any_origin = path.starts_with(CLIENT).then_some([(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")]);
        let handler = get(move |headers: HeaderMap| async move { (any_origin, file.respond(&headers).await) });
        if path == INDEX {
            for screen in SCREENS {
                router = router.route(screen, handler.clone());
            }
        }
        for route in paths_of(path) {
            router = router.route(route, handler.clone());
        }
    }
    router
}

/// The paths of all files, without the screens. They need no login.
pub(crate) fn file_paths(dashboard: WebFiles) -> Vec<&'static str> {
    files(dashboard).iter().flat_map(|(path, _)| paths_of(path)).collect()
}

fn files(dashboard: WebFiles) -> WebFiles {
    if dashboard.is_empty() { PLAIN } else { dashboard }
}

/// An index also has the path of its folder.
fn paths_of(file: &'static str) -> impl Iterator<Item = &'static str> {
    [file].into_iter().chain(file.strip_suffix("index.html"))
}

struct WebFile {
    path: &'static str,
    content: &'static [u8],
    /// Computed for the first request, so that the start of the broker does not wait for it.
    encoding: OnceCell<Encoding>,
}

struct Encoding {
    /// The entity tag, with its quotes. It is sent as a weak one, because it stands for both forms of the file.
    tag: String,
    /// The compressed file; `None` if compression does not make it smaller.
    gzip: Option<Bytes>,
}

impl WebFile {
    async fn respond(&self, request: &HeaderMap) -> Response {
        let content = self.content;
        let encoded =
            async { run_for(&Principal::anonymous(), CpuWork::Parse, content.len(), || encode(content)).await };
        let encoding = self.encoding.get_or_init(|| encoded).await;
        let cache = if self.path.starts_with(HASHED) { "public, max-age=31536000, immutable" } else { "no-cache" };
        let etag = format!("W/{}", encoding.tag);
        let headers = [
            (header::ETAG, etag.as_str()),
            (header::CACHE_CONTROL, cache),
            (header::VARY, "accept-encoding, origin"),
            (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        ];
        if items(request, header::IF_NONE_MATCH).any(|tag| tag == "*" || tag.trim_start_matches("W/") == encoding.tag) {
            return (StatusCode::NOT_MODIFIED, headers).into_response();
        }
        let media = [(header::CONTENT_TYPE, media_type(self.path))];
        match encoding.gzip.clone() {
            Some(gzip) if accepts_gzip(request) => {
                (headers, media, [(header::CONTENT_ENCODING, "gzip")], gzip).into_response()
            }
            _ => (headers, media, content).into_response(),
        }
    }
}

fn encode(content: &[u8]) -> Encoding {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    let gzip = encoder.write_all(content).and_then(|()| encoder.finish()).expect("writing to memory never fails");
    Encoding {
        tag: format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(&Sha256::digest(content)[..12])),
        gzip: (gzip.len() < content.len()).then(|| gzip.into()),
    }
}

/// The items of a header that is a list.
fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    items(headers, header::ACCEPT_ENCODING).any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.split_once('=').and_then(|(_, number)| number.parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_some_and(|weight| weight > 0.0)
    })
}

pub(super) fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("txt" | "md" | "ts") => "text/plain; charset=utf-8",
        Some("json") => JSON,
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("woff2") => "font/woff2",
        _ => OCTET_STREAM,
    }
}
