//! Copies the two files of Swagger UI that `/docs` uses out of the archive of its release, so that the binary does not
//! contain the rest. The files stay compressed with Deflate.

use std::path::PathBuf;
use std::{env, fs};

use rawzip::{CompressionMethod, ZipArchive};
use utoipa_swagger_ui_vendored::SWAGGER_UI_VENDORED;

#[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    let archive = ZipArchive::from_slice(SWAGGER_UI_VENDORED).expect("the crate has a ZIP archive");
    for name in ["swagger-ui-bundle.js", "swagger-ui.css"] {
        let suffix = format!("/dist/{name}");
        let mut entries = archive.entries().map_while(Result::ok);
        let entry = entries.find(|entry| entry.file_path().as_bytes().ends_with(suffix.as_bytes())).expect(name);
        assert_eq!(entry.compression_method(), CompressionMethod::DEFLATE, "{name}");
        let compressed = archive.get_entry(entry.wayfinder()).expect(name).data();
        fs::write(out.join(name), compressed).expect("the output folder is writable");
    }
}
