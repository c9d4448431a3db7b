//! `/docs`: the API reference, which is Swagger UI in the look of the dashboard. It works offline.
//!
//! Swagger UI's files are unpacked from the archive of its release for each request. Not here: the OpenAPI document
//! (`openapi`).

use std::io::Read;

use axum::Router;
use axum::extract::Path;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use flate2::bufread::DeflateDecoder;
use http::header;
use levada_model::Principal;
use levada_threads::{CpuWork, run_for};
use rawzip::{CompressionMethod, ZipArchive};
use utoipa_swagger_ui_vendored::SWAGGER_UI_VENDORED as ARCHIVE;

use super::pages::media_type;
use crate::connection::no_route;
use crate::options::WebFiles;
use crate::state::AppState;

/// The page may load only its own files, and use styles and images that its scripts create.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; \
    img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

/// The page's own files, which hide those of the archive. The example pages of the dashboard also load `frame.css`,
/// `theme.js` and the icon.
const OWN_FILES: WebFiles = &[
    ("index.html", include_bytes!("docs/index.html")),
    ("frame.css", include_bytes!("docs/frame.css")),
    ("reference.css", include_bytes!("docs/reference.css")),
    ("swagger-initializer.js", include_bytes!("docs/swagger-initializer.js")),
    ("theme.js", include_bytes!("docs/theme.js")),
    // These sources of the dashboard need no build, so a binary without the dashboard has them too.
    ("favicon.svg", include_bytes!("../../../../../web/src/shell/favicon.svg")),
    ("tokens.css", include_bytes!("../../../../../web/src/styles/tokens.css")),
    ("spline-sans.woff2", include_bytes!("../../../../../web/src/styles/fonts/spline-sans.woff2")),
    ("spline-sans-mono.woff2", include_bytes!("../../../../../web/src/styles/fonts/spline-sans-mono.woff2")),
];

pub(super) fn routes() -> Router<AppState> {
    Router::new()
        .route("/docs", get(async || Redirect::to("/docs/")))
        .route("/docs/", get(async || respond(Path("index.html".to_owned())).await))
        .route("/docs/{*rest}", get(respond))
}

async fn respond(Path(name): Path<String>) -> Response {
    let headers =
        [(header::CONTENT_TYPE, media_type(&name)), (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY)];
    if let Some(&(_, content)) = OWN_FILES.iter().find(|(own_name, _)| *own_name == name) {
        return (headers, content).into_response();
    }
    match run_for(&Principal::anonymous(), CpuWork::Parse, ARCHIVE.len(), move || unpack(&name)).await {
        Some(content) => (headers, content).into_response(),
        None => no_route().await,
    }
}

/// A file of the folder `swagger-ui-VERSION/dist`.
fn unpack(name: &str) -> Option<Vec<u8>> {
    let archive = ZipArchive::from_slice(ARCHIVE).ok()?;
    let wanted = format!("dist/{name}");
    let file = archive.entries().map_while(Result::ok).find(|file| {
        let path = str::from_utf8(file.file_path().as_bytes()).unwrap_or_default();
        path.split_once('/').is_some_and(|(_, path)| path == wanted)
    })?;
    let packed = archive.get_entry(file.wayfinder()).ok()?.data();
    if file.compression_method() == CompressionMethod::STORE {
        return Some(packed.to_vec());
    }
    let mut content = Vec::new();
    DeflateDecoder::new(packed).read_to_end(&mut content).ok()?;
    Some(content)
}
