//! A session with the server, and its simple queries. Not here: how it starts (`login`), and what the queries are.

use std::any::type_name;
use std::io;
use std::str::FromStr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use levada_threads::boxed;
use postgres_protocol::message::frontend;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::frames::MESSAGE_BYTES_MAX;
use crate::pgoutput::Reader;
use crate::{Frames, PostgresError};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum memory for the rows of one query.
const RESULT_BYTES_MAX: usize = 64 << 20;

/// A replication connection to one database. It also runs SQL.
///
/// The future of a call may be dropped: the next call first skips the rest of the answer. Dropping the connection ends
/// the session.
pub struct Connection {
    socket: Box<dyn Socket>,
    frames: Frames,
    pub(crate) output: BytesMut,
    /// The queries whose `ReadyForQuery` has not arrived.
    unanswered: usize,
    pub(crate) process_id: i32,
    /// The server's version, such as 150004 for 15.4.
    pub(crate) version: u32,
    pub(crate) protection: Protection,
    /// The publication for which the query of the catalog's sum is prepared.
    pub(crate) prepared_for: Option<String>,
}

/// A row of a query, with its values as text.
#[derive(Clone, Debug)]
pub struct TextRow(Vec<Option<String>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    Plain,
    Encrypted,
    /// The server is verified by its certificate, or by SCRAM with channel binding, which the URL requires.
    Verified,
}

pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

impl Connection {
    /// The server's process of this session.
    pub fn process_id(&self) -> i32 {
        self.process_id
    }

    /// Runs one or more statements, and returns the rows of all.
    ///
    /// # Errors
    /// The server's error, or [`PostgresError::Lost`] after 30 s.
    #[boxed]
    pub async fn query(&mut self, sql: &str) -> Result<Vec<TextRow>, PostgresError> {
        in_time(self.query_without_limit(sql)).await
    }

    /// Ends the session, so that the server logs no lost connection.
    #[boxed]
    pub async fn close(mut self) {
        frontend::terminate(&mut self.output);
        drop(timeout(CLOSE_TIMEOUT, self.flush()).await);
    }

    pub(crate) fn new(socket: Box<dyn Socket>, protection: Protection) -> Self {
        Self {
            socket,
            frames: Frames::new(MESSAGE_BYTES_MAX),
            output: BytesMut::new(),
            // The start of the session also ends with `ReadyForQuery`.
            unanswered: 1,
            process_id: 0,
            version: 0,
            protection,
            prepared_for: None,
        }
    }

    /// The last row of a query that has one.
    pub(crate) async fn query_row(&mut self, sql: &str) -> Result<TextRow, PostgresError> {
        self.query(sql).await?.pop().ok_or_else(|| PostgresError::protocol("a query has returned no row"))
    }

    pub(crate) async fn query_without_limit(&mut self, sql: &str) -> Result<Vec<TextRow>, PostgresError> {
        self.queue(sql)?;
        self.skip_earlier_answers().await?;
        let mut rows = Vec::new();
        let mut bytes = 0;
        loop {
            match self.receive().await? {
                (b'D', body) => {
                    let row = TextRow::read(&body).ok_or_else(|| PostgresError::protocol("a row is damaged"))?;
                    bytes += body.len() + size_of::<TextRow>() + size_of_val(&row.0[..]);
                    if bytes > RESULT_BYTES_MAX {
                        return Err(PostgresError::protocol("the result of a query has more than 64 MiB"));
                    }
                    rows.push(row);
                }
                (b'T' | b'C' | b'I', _) => (),
                (b'Z', _) => return Ok(rows),
                (tag, body) => return Err(failure(tag, &body)),
            }
        }
    }

    /// Runs a statement that starts a copy, up to the response with this type.
    pub(crate) async fn start_copying(&mut self, sql: &str, response: u8) -> Result<(), PostgresError> {
        self.queue(sql)?;
        in_time(self.skip_earlier_answers()).await?;
        match in_time(self.receive()).await? {
            (tag, _) if tag == response => Ok(()),
            (tag, body) => Err(failure(tag, &body)),
        }
    }

    /// Sends a statement with the next one, and ignores its answer.
    pub(crate) fn queue(&mut self, sql: &str) -> Result<(), PostgresError> {
        // The encoder would leave half a message in the output.
        if sql.contains('\0') {
            return Err(PostgresError::protocol("a name has the character NUL"));
        }
        frontend::query(sql, &mut self.output)?;
        self.unanswered += 1;
        Ok(())
    }

    pub(crate) async fn flush(&mut self) -> Result<(), PostgresError> {
        self.socket.write_all_buf(&mut self.output).await?;
        Ok(self.socket.flush().await?)
    }

    /// The type and the body of the next message.
    pub(crate) async fn receive(&mut self) -> Result<(u8, Bytes), PostgresError> {
        loop {
            if let Some(message) = self.take_received()? {
                return Ok(message);
            }
            if self.socket.read_buf(self.frames.input()).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }

    /// Takes a message that has already arrived. It skips notices and reports of settings, which can come at any time.
    pub(crate) fn take_received(&mut self) -> Result<Option<(u8, Bytes)>, PostgresError> {
        loop {
            let message = self.frames.take()?;
            match message {
                Some((b'N' | b'S' | b'A', _)) => continue,
                Some((b'Z', _)) => self.unanswered = self.unanswered.saturating_sub(1),
                _ => (),
            }
            return Ok(message);
        }
    }

    async fn skip_earlier_answers(&mut self) -> Result<(), PostgresError> {
        self.flush().await?;
        while self.unanswered > 1 {
            self.receive().await?;
        }
        Ok(())
    }
}

impl TextRow {
    /// Returns the value of a column, or `None` for NULL and beyond the last column.
    pub fn optional(&self, column: usize) -> Option<&str> {
        self.0.get(column)?.as_deref()
    }

    /// A value that is not NULL.
    ///
    /// # Errors
    /// If there is none.
    pub fn text(&self, column: usize) -> Result<&str, PostgresError> {
        self.optional(column)
            .ok_or_else(|| PostgresError::Protocol(format!("the column {column} of a row has no value")))
    }

    /// Parses the value of a column, such as a number or a position.
    ///
    /// # Errors
    /// If the value is missing or NULL, or cannot be parsed.
    pub fn parse<T: FromStr>(&self, column: usize) -> Result<T, PostgresError> {
        let value = self.text(column)?.parse();
        value.map_err(|_| PostgresError::Protocol(format!("the column {column} of a row is no {}", type_name::<T>())))
    }

    pub(crate) fn parse_optional<T: FromStr>(&self, column: usize) -> Result<Option<T>, PostgresError> {
        self.optional(column).map(|_| self.parse(column)).transpose()
    }

    pub(crate) fn is_true(&self, column: usize) -> bool {
        self.optional(column) == Some("t")
    }

    fn read(body: &[u8]) -> Option<Self> {
        let mut reader = Reader(body);
        let values = (0..reader.u16()?).map(|_| match reader.u32()? {
            u32::MAX => Some(None),
            length => Some(Some(str::from_utf8(reader.bytes(length as usize)?).ok()?.to_owned())),
        });
        values.collect::<Option<_>>().map(Self)
    }
}

/// The error for a message that the caller does not expect.
pub(crate) fn failure(tag: u8, body: &[u8]) -> PostgresError {
    if tag == b'E' { PostgresError::of_response(body) } else { PostgresError::unexpected(tag) }
}

pub(crate) async fn in_time<T>(call: impl Future<Output = Result<T, PostgresError>>) -> Result<T, PostgresError> {
    timeout(ANSWER_TIMEOUT, call).await.unwrap_or_else(|_| {
        Err(PostgresError::Lost(format!("the server has not answered for {} s", ANSWER_TIMEOUT.as_secs())))
    })
}
