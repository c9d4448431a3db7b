//! The invisible characters that editors, web pages and Windows add to text. Not here: encodings other than UTF-8.

/// What many programs on Windows write at the start of UTF-8 text. It is no part of the text.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";

/// UTF-8, as text or as bytes, that can begin with a [`BYTE_ORDER_MARK`].
pub trait Unmarked {
    /// Returns the content without the byte order mark.
    fn unmarked(&self) -> &Self;
}

impl Unmarked for str {
    fn unmarked(&self) -> &Self {
        self.trim_prefix(BYTE_ORDER_MARK)
    }
}

impl Unmarked for [u8] {
    fn unmarked(&self) -> &Self {
        self.strip_prefix(BYTE_ORDER_MARK.as_bytes()).unwrap_or(self)
    }
}

/// Whether a character is white space, a byte order mark, or a space without width. A copy from a web page often has
/// these around a value.
pub fn is_blank(char: char) -> bool {
    char.is_whitespace() || matches!(char, '\u{feff}' | '\u{200b}' | '\u{2060}')
}
