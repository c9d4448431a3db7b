//! Parses the body of a response as lines of JSON while it arrives.

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use reqwest::{Error, Response};

use crate::{Client, ClientError};

/// The lines of a body. The last one needs no line break.
pub(crate) struct Lines {
    response: Response,
    buffer: BytesMut,
    searched: usize,
}

impl Lines {
    pub(crate) fn new(response: Response) -> Self {
        Self { response, buffer: BytesMut::new(), searched: 0 }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            if let Some(end) = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.split_to(self.searched + end + 1).freeze();
                self.searched = 0;
                return Ok(Some(line.slice(..line.len() - 1)));
            }
            self.searched = self.buffer.len();
            match self.response.chunk().await? {
                Some(bytes) => self.buffer.extend_from_slice(&bytes),
                None => {
                    self.searched = 0;
                    let rest = self.buffer.split().freeze();
                    return Ok(Some(rest).filter(|rest| !rest.is_empty()));
                }
            }
        }
    }

    /// The values of the lines. A line that is no `T` is an error, and the next line follows. A lost connection is the
    /// last error.
    pub(crate) fn into_values<T: 'static>(
        self,
        client: Client,
        parse: fn(&[u8]) -> serde_json::Result<T>,
    ) -> BoxStream<'static, Result<T, ClientError>> {
        let lines = stream::unfold(Some(self), async |lines| {
            let mut lines = lines?;
            match lines.next().await {
                Ok(line) => line.map(|line| (Ok(line), Some(lines))),
                Err(error) => Some((Err(error), None)),
            }
        });
        lines
            .map(move |line| {
                let line = line.map_err(|error| client.failure(error))?;
                parse(&line).map_err(|error| client.unexpected(200, format!("in a line: {error}")))
            })
            .boxed()
    }
}
