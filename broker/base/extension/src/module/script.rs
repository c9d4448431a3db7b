//! A script as it is stored. Not here: how it runs (the host), and its language (`plugins/interpreter`).

use bytes::Bytes;
use levada_model::ModuleDigest;

const HEAD_START: &str = "// ";

/// A text in JavaScript, and the module that runs it.
///
/// Its bytes begin with a comment that names the interpreter. So a digest stands for one behaviour, as that of a built
/// module does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    /// The digest of the interpreter.
    pub interpreter: ModuleDigest,
    /// What its author wrote.
    pub text: String,
}

impl Script {
    /// The bytes before the text.
    pub const HEAD_BYTES: usize = HEAD_START.len() + "sha256:\n".len() + 2 * size_of::<ModuleDigest>();

    /// Reads the bytes of a version; none if it is no script.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(HEAD_START.as_bytes())?;
        let (interpreter, text) = str::from_utf8(rest).ok()?.split_once('\n')?;
        Some(Self { interpreter: interpreter.parse().ok()?, text: text.to_owned() })
    }

    /// The bytes of its version.
    pub fn to_bytes(&self) -> Bytes {
        format!("{HEAD_START}{}\n{}", self.interpreter, self.text).into()
    }
}
