//! `GET /v1/wit`: the contract of modules, in the version that the broker was built with.

use axum::response::{IntoResponse, Response};
use http::{HeaderMap, header};
use levada_api::media::{JSON, TEXT};
use levada_api::{ErrorCode, Problem, WitFile, WitPackage, echo};

use crate::openapi::{ApiRouter, operation};
use crate::request::{FilePath, NoParams, accepts};
use crate::response::{Json, ProblemResponse};
use crate::state::OpenEngine;

const PACKAGE: &str = "levada:plugin@0.1.0";
const PLAIN: &str = "text/plain; charset=utf-8";

macro_rules! files {
    ($folder:literal: $($name:literal),+ $(,)?) => {
        [$(($name, include_str!(concat!("../../../../../../plugins/wit/", $folder, "/", $name)))),+]
    };
}

/// The files of the package. The first one declares it; the others follow it, so that all of them together are one WIT
/// file too.
const WIT: [(&str, &str); 7] = files!["0.1.0":
    "types.wit",
    "module.wit",
    "transform.wit",
    "partitioner.wit",
    "assignor.wit",
    "aggregator.wit",
    "worlds.wit",
];

/// What WIT cannot describe: the layout of the bytes, and examples of them.
const LAYOUTS: [(&str, &str); 6] = files!["0.1.0":
    "layouts.md",
    "vectors/answers.json",
    "vectors/batch.json",
    "vectors/groups.json",
    "vectors/keys.json",
    "vectors/verdicts.json",
];

/// The second package: stateful modules with the JSON form of their calls, and the faster functions of aggregators.
const STATEFUL: [(&str, &str); 3] = files!["stateful-0.1.0": "stateful.wit", "events.md", "aggregator-json.wit"];

/// The third package: the worlds of both, with one more import.
const CONTRACT: [(&str, &str); 2] = files!["0.2.0": "records.wit", "results.md"];

/// The routes of this file.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default().route(operation!(package)).route(operation!(file))
}

/// Read the WIT interface that modules implement
///
/// As text, the response is the whole WIT package `levada:plugin` in one file, for `wit-bindgen` and similar tools
/// (`curl http://127.0.0.1:8080/v1/wit > levada.wit`). As `application/json`, it contains the individual files,
/// including the byte layouts and their test vectors.
///
/// Stateful modules use a second package, which depends on the first. Save `/v1/wit/stateful.wit` in a folder, and save
/// the text of `/v1/wit` as `deps/plugin.wit` in that folder. `/v1/wit/records.wit` defines the newest WIT worlds
/// (module kinds), and depends on both packages.
#[utoipa::path(get, path = "/v1/wit", operation_id = "read_wit", tag = "Modules",
    responses((status = 200, description = "The WIT package", content(
        (String = "text/plain"),
        (WitPackage = "application/json"),
    ))))]
async fn package(_: OpenEngine, _: NoParams, headers: HeaderMap) -> Result<Response, ProblemResponse> {
    if accepts(&headers, &[TEXT, JSON])? == TEXT {
        let texts: Vec<&str> = WIT.iter().map(|(_, text)| *text).collect();
        return Ok(plain(texts.join("\n")));
    }
    let files = WIT.iter().chain(&LAYOUTS).map(described).collect();
    let stateful_files = STATEFUL.iter().map(described).collect();
    let contract_files = CONTRACT.iter().map(described).collect();
    Ok(Json(WitPackage { package: PACKAGE.to_owned(), files, stateful_files, contract_files }).into_response())
}

/// Read one file of the WIT interface for modules
#[utoipa::path(get, path = "/v1/wit/{file}", operation_id = "read_wit_file", tag = "Modules",
    params(("file" = String, Path, description = "The name of the file, such as `types.wit` or `layouts.md`")),
    responses(
        (status = 200, description = "The file", body = String, content_type = "text/plain"),
        (status = 404, description = "`not-found`: the interface has no such file"),
    ))]
async fn file(_: OpenEngine, FilePath(requested): FilePath, _: NoParams) -> Result<Response, ProblemResponse> {
    let found =
        WIT.iter().chain(&LAYOUTS).chain(&STATEFUL).chain(&CONTRACT).find(|(name, _)| file_name(name) == requested);
    let (_, text) = found.ok_or_else(|| {
        let detail = format!("the contract has no file {:?}; GET /v1/wit lists all files", echo(&requested));
        Problem::new(ErrorCode::NotFound, detail)
    })?;
    Ok(plain((*text).to_owned()))
}

fn described(&(name, text): &(&str, &str)) -> WitFile {
    WitFile { name: name.to_owned(), path: format!("/v1/wit/{}", file_name(name)), text: text.to_owned() }
}

/// The name of a file without its folder.
fn file_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

fn plain(text: String) -> Response {
    ([(header::CONTENT_TYPE, PLAIN)], text).into_response()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    #[test]
    fn all_files_of_the_contract_are_served_with_different_names() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../plugins/wit");
        let mut existing = BTreeSet::new();
        let folders = ["0.1.0", "0.1.0/vectors", "stateful-0.1.0", "0.2.0"];
        let folders = folders.map(|name| std::fs::read_dir(folder.join(name)).expect("the folder"));
        for entry in folders.into_iter().flatten() {
            let path = entry.expect("an entry").path();
            if path.is_file() {
                existing.insert(path.file_name().expect("a name").to_str().expect("text").to_owned());
            }
        }
        let served: Vec<_> = WIT
            .iter()
            .chain(&LAYOUTS)
            .chain(&STATEFUL)
            .chain(&CONTRACT)
            .map(|(name, _)| file_name(name).to_owned())
            .collect();
        assert_eq!(served.iter().cloned().collect::<BTreeSet<_>>(), existing);
        assert_eq!(served.len(), existing.len(), "each name is there once");
    }

    #[test]
    fn only_the_first_file_declares_the_package() {
        let declaration = format!("package {PACKAGE};");
        assert_eq!(WIT.iter().filter(|(_, text)| text.contains(&declaration)).count(), 1);
        assert!(WIT[0].1.contains(&declaration));
    }
}
