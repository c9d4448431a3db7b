//! Follows the brackets and strings of text that may be invalid JSON.

/// The brackets and the string that are open at a position in the text.
#[derive(Debug, Default)]
pub struct Nesting {
    /// The brackets that are open.
    pub(super) depth: i64,
    is_in_string: bool,
    is_escaped: bool,
}

impl Nesting {
    /// Reads a byte of concatenated values, and returns whether it ends one: as its last bracket, or as a line break
    /// outside of it. No string has a line break, so a missing quote does not swallow the rest of the stream.
    pub fn ends_value(&mut self, byte: u8) -> bool {
        if byte == b'\n' {
            return self.depth == 0 || self.is_in_string;
        }
        !self.read(byte) && matches!(byte, b'}' | b']') && self.depth <= 0
    }

    /// Returns whether a string is open after the byte. No string continues after a line break.
    pub(super) fn read(&mut self, byte: u8) -> bool {
        match byte {
            b'\n' => (self.is_in_string, self.is_escaped) = (false, false),
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth -= 1,
            _ => {}
        }
        self.is_in_string
    }

    pub(super) fn read_lines(&mut self, lines: &[u8]) {
        for &byte in lines {
            self.read(byte);
        }
    }

    /// Reads a byte of an array's element, and returns whether it is the `,` or `]` after the element.
    pub(super) fn ends_element(&mut self, byte: u8) -> bool {
        let is_outside = self.depth <= 0;
        !self.read(byte) && is_outside && matches!(byte, b',' | b']')
    }
}
