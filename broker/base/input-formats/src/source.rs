//! A stream of bytes that counts lines, and in which a reader can look ahead and go back.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use crate::InputError;

/// Each small request of a producer needs a buffer. The allocator keeps buffers up to this size for each thread.
const BUFFER_BYTES: usize = 32 << 10;

pub(crate) struct Source<'a> {
    input: BufReader<Box<dyn Read + Send + 'a>>,
    /// Bytes that come before the input, from the last entry to the first. No entry is at its end.
    returned: Vec<Cursor<Vec<u8>>>,
    /// Whether the input has ended. A terminal can be read again after its end, and would then block.
    is_at_end: bool,
    /// The number of the line that the next byte belongs to.
    pub(crate) line: u64,
}

impl<'a> Source<'a> {
    pub(crate) fn new(input: impl Read + Send + 'a) -> Self {
        let input: Box<dyn Read + Send + 'a> = Box::new(input);
        Self { input: BufReader::with_capacity(BUFFER_BYTES, input), returned: Vec::new(), is_at_end: false, line: 1 }
    }

    /// The next bytes. It is empty only at the end.
    pub(crate) fn buffer(&mut self) -> io::Result<&[u8]> {
        loop {
            match self.fill_buf() {
                Ok(_) => return self.fill_buf(),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The next bytes, which stay unread: until they are enough, the input ends, or it pauses after a line break.
    pub(crate) fn peek(&mut self, is_enough: impl Fn(&[u8]) -> bool) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while !is_enough(&bytes) {
            match self.fill_buf() {
                Ok([]) => break,
                Ok(more) => {
                    let length = more.len();
                    bytes.extend_from_slice(more);
                    self.consume(length);
                }
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                // A header alone says too little about a table.
                Err(_) if bytes.ends_with(b"\n") && line_breaks(&bytes) > 1 => break,
                Err(_) => {}
            }
        }
        self.push_front(&bytes);
        Ok(bytes)
    }

    /// Enough of the next bytes to tell the kind of a file. It does not wait for more than a line.
    pub(crate) fn head(&mut self) -> io::Result<Vec<u8>> {
        self.peek(|bytes| bytes.len() >= 512 || bytes.contains(&b'\n'))
    }

    /// The next line with its `terminator`, which the last line may lack. None at the end.
    pub(crate) fn read_line(&mut self, terminator: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, InputError> {
        let last = *terminator.last().expect("a terminator is not empty");
        let mut line = Vec::new();
        while !line.ends_with(terminator) {
            let room = bytes_max.saturating_add(terminator.len() + 1) - line.len();
            let read = self.by_ref().take(room as u64).read_until(last, &mut line)?;
            if read == room {
                return Err(InputError::too_large("the line", bytes_max).at(self.line));
            }
            if read == 0 {
                return Ok((!line.is_empty()).then_some(line));
            }
        }
        self.line += 1;
        Ok(Some(line))
    }

    /// Makes the lines that were read last the next ones again.
    pub(crate) fn unread(&mut self, lines: &[u8]) {
        self.line -= line_breaks(lines);
        self.push_front(lines);
    }

    fn push_front(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.returned.push(Cursor::new(bytes.to_vec()));
        }
    }
}

impl BufRead for Source<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        match self.returned.last_mut() {
            Some(returned) => returned.fill_buf(),
            None if self.is_at_end => Ok(&[]),
            None => {
                let bytes = self.input.fill_buf()?;
                self.is_at_end = bytes.is_empty();
                Ok(bytes)
            }
        }
    }

    fn consume(&mut self, length: usize) {
        let Some(returned) = self.returned.last_mut() else { return self.input.consume(length) };
        returned.consume(length);
        if returned.position() == returned.get_ref().len() as u64 {
            self.returned.pop();
        }
    }
}

impl Read for Source<'_> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(to)?;
        self.consume(length);
        Ok(length)
    }
}

pub(crate) fn line_breaks(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|&&byte| byte == b'\n').count() as u64
}
