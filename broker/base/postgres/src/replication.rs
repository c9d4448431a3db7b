//! A connection while it streams the changes of a slot. Not here: what the changes say (`pgoutput`).

use bytes::{Buf, BufMut, Bytes};
use levada_model::{Clock, SystemClock};
use levada_threads::boxed;
use postgres_protocol::escape::escape_identifier;

use crate::connection::{failure, in_time};
use crate::pgoutput::Reader;
use crate::{Connection, Lsn, PostgresError};

/// The type of `XLogData`, two positions, and a time.
const DATA_HEADER_BYTES: usize = 25;
/// PostgreSQL counts its times from the year 2000.
const EPOCH_MS: i64 = 946_684_800_000;

/// The stream of a slot. The server ends it after 30 s without a status.
pub struct Replication(Connection);

/// What the server sends on a [`Replication`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamMessage {
    /// The bytes of a [`Change`](crate::Change).
    Data(Bytes),
    /// A sign of life.
    Keepalive {
        /// The WAL position. Between transactions, the server has sent all commits before it.
        position: Lsn,
        /// Whether the server waits for a status.
        wants_reply: bool,
    },
}

impl Connection {
    /// Streams the commits after `from`. If the slot is further, the server silently starts there.
    ///
    /// # Errors
    /// If the slot is missing, lost or in use.
    #[boxed]
    pub async fn start_replication(
        mut self,
        slot: &str,
        publication: &str,
        from: Lsn,
    ) -> Result<Replication, PostgresError> {
        // A broker with slow storage reads nothing for a while. Its status messages show that it lives.
        self.query("SET tcp_user_timeout = 0").await?;
        // The commands of replication have their own syntax, in which a backslash is no escape.
        let names = format!("\"{}\"", publication.replace('"', "\"\"").replace('\'', "''"));
        let slot = escape_identifier(slot);
        let command =
            format!("START_REPLICATION SLOT {slot} LOGICAL {from} (proto_version '1', publication_names '{names}')");
        self.start_copying(&command, b'W').await?;
        Ok(Replication(self))
    }
}

impl Replication {
    /// Waits for the next message, without a time limit. No message is lost if the future is dropped.
    ///
    /// # Errors
    /// When the stream ends, for any reason.
    pub async fn next(&mut self) -> Result<StreamMessage, PostgresError> {
        StreamMessage::read(self.0.receive().await?)
    }

    /// The next message, if it has been received already.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub fn try_next(&mut self) -> Result<Option<StreamMessage>, PostgresError> {
        self.0.take_received()?.map(StreamMessage::read).transpose()
    }

    /// Reports the progress. The server may then remove the WAL before `stored`.
    ///
    /// # Errors
    /// If the connection is lost.
    #[boxed]
    pub async fn send_status(&mut self, received: Lsn, stored: Lsn, wants_reply: bool) -> Result<(), PostgresError> {
        let output = &mut self.0.output;
        output.put_u8(b'd');
        output.put_u32(4 + 1 + 4 * 8 + 1);
        output.put_u8(b'r');
        // Written, flushed and applied.
        for position in [received, stored, stored] {
            output.put_u64(position.0);
        }
        output.put_i64((SystemClock.now().0 - EPOCH_MS) * 1000);
        output.put_u8(wants_reply.into());
        in_time(self.0.flush()).await
    }
}

impl StreamMessage {
    fn read((tag, mut body): (u8, Bytes)) -> Result<Self, PostgresError> {
        match (tag, body.first()) {
            (b'd', Some(b'w')) if body.len() > DATA_HEADER_BYTES => {
                body.advance(DATA_HEADER_BYTES);
                Ok(Self::Data(body))
            }
            (b'd', Some(b'k')) => Self::read_keepalive(Reader(&body[1..]))
                .ok_or_else(|| PostgresError::protocol("a keepalive is too short")),
            (b'c' | b'C', _) => Err(PostgresError::Lost("the server shuts down".to_owned())),
            _ => Err(failure(tag, &body)),
        }
    }

    fn read_keepalive(mut reader: Reader<'_>) -> Option<Self> {
        let position = reader.lsn()?;
        reader.time()?;
        Some(Self::Keepalive { position, wants_reply: reader.u8()? != 0 })
    }
}
