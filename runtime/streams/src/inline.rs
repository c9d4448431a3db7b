//! Keys and accumulators. Most are short, and are stored in place: a record then needs no allocation for them, and
//! reads fewer lines of the CPU's cache.

use std::ops::Deref;
use std::sync::Arc;

use smol_str::SmolStr;

/// The number of bytes that fit beside the tag and the length, within the size of the shared form.
const INLINE_BYTES_MAX: usize = 22;

/// The key of a group. A clone does not allocate. Keys have the order of their bytes, as in the state file.
pub type GroupKey = SmolStr;

/// Bytes that never change. The length decides the form, so equal bytes have equal fields.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum InlineBytes {
    Short(u8, [u8; INLINE_BYTES_MAX]),
    Shared(Arc<[u8]>),
}

impl From<&[u8]> for InlineBytes {
    fn from(bytes: &[u8]) -> Self {
        let mut short = [0; INLINE_BYTES_MAX];
        let Some(used) = short.get_mut(..bytes.len()) else { return Self::Shared(bytes.into()) };
        used.copy_from_slice(bytes);
        Self::Short(u8::try_from(bytes.len()).expect("it is short"), short)
    }
}

impl AsRef<[u8]> for InlineBytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Deref for InlineBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(len, bytes) => &bytes[..usize::from(*len)],
            Self::Shared(bytes) => bytes,
        }
    }
}
