//! The file of a module, which is built or a script.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, bail};
use levada_api::PutModule;
use levada_client::Client;
use levada_input_formats::read_document;

use crate::output::note;

/// Modules in JavaScript, Python and Go are larger, because they contain an interpreter or a runtime.
const SLOW_MODULE_BYTES: usize = 1 << 20;

/// The content of a module's file.
pub(crate) enum ModuleFile {
    Wasm(Vec<u8>),
    Script(String),
}

impl ModuleFile {
    /// Reads a file. It is a script unless its name or its first bytes are those of WebAssembly.
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        let bytes = fs::read(path).with_context(|| format!("cannot read {name}"))?;
        let extension = path.extension().and_then(OsStr::to_str).unwrap_or_default().to_ascii_lowercase();
        if extension == "wasm" || bytes.starts_with(levada_api::media::WASM_MAGIC) {
            return Ok(Self::Wasm(bytes));
        }
        if ["ts", "py", "rs", "go"].contains(&extension.as_str()) {
            bail!(
                "{name} needs a build, because only JavaScript runs as a script; `levada module new` creates a project"
            );
        }
        read_document(&bytes[..]).map(Self::Script).with_context(|| format!("cannot read {name} as a script"))
    }

    /// Uploads it, and returns whether the version is new. If it is large, the user learns why that takes long.
    pub(crate) async fn upload(self, client: &Client, name: &str, activate: bool) -> anyhow::Result<(PutModule, bool)> {
        let wasm = match self {
            Self::Script(text) => return Ok(client.put_script(name, text, activate).await?),
            Self::Wasm(wasm) => wasm,
        };
        if wasm.len() > SLOW_MODULE_BYTES {
            let size_mb = wasm.len() as f64 / 1e6;
            note(format!("compiling the module ({size_mb:.1} MB): that takes seconds, and on a busy machine minutes"));
        }
        Ok(client.put_module(name, wasm.into(), activate).await?)
    }
}
