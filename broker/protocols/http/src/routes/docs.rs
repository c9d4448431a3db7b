//! `/docs`: the API reference, which is Swagger UI in the look of the dashboard. It works offline.
//!
//! Not here: the OpenAPI document (`openapi`).

use std::io::Read;

use axum::Router;
use axum::extract::Path;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use flate2::bufread::DeflateDecoder;
use http::{StatusCode, header};
use levada_model::Principal;
use levada_threads::{CpuWork, run_for};

use super::pages::media_type;
use crate::options::WebFiles;
use crate::state::AppState;

/// The page may load only its own files, and use styles and images that its scripts create.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; \
    img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

/// The files of Swagger UI, compressed with Deflate. The build script provides them.
const SWAGGER_FILES: WebFiles = &[
    ("swagger-ui-bundle.js", include_bytes!(concat!(env!("OUT_DIR"), "/swagger-ui-bundle.js"))),
    ("swagger-ui.css", include_bytes!(concat!(env!("OUT_DIR"), "/swagger-ui.css"))),
];

/// The page's own files. The example pages of the dashboard also load `frame.css`, `theme.js` and the icon.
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
    let Some(&(_, compressed)) = SWAGGER_FILES.iter().find(|(swagger_name, _)| *swagger_name == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content = run_for(&Principal::anonymous(), CpuWork::Parse, compressed.len(), || decompress(compressed)).await;
    (headers, content).into_response()
}

fn decompress(compressed: &[u8]) -> Vec<u8> {
    let mut content = Vec::new();
    DeflateDecoder::new(compressed).read_to_end(&mut content).expect("the build script copies valid files");
    content
}
