//! Kafka's wire format: values, structures, and the headers of frames. Not here: the messages, and sockets.
//!
//! From some version on, a message is *flexible* (KIP-482): lengths are variable-length numbers, and every structure
//! ends with tagged fields.

mod decoder;
mod encoder;
#[cfg(feature = "testing")]
mod sample;
mod values;

use std::fmt::Debug;
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};

pub use decoder::{DecodeError, Decoder};
pub use encoder::Encoder;
#[cfg(feature = "testing")]
pub use sample::Sample;
pub use values::{Float, Records};

pub(crate) const API_VERSIONS_KEY: i16 = 18;

/// A kind of request.
#[derive(Debug)]
pub struct Api {
    /// Kafka's name for it.
    pub name: &'static str,
    /// The API key in the header of a request.
    pub key: i16,
    /// The versions that the broker serves.
    pub versions: RangeInclusive<i16>,
    /// The first flexible version.
    pub flexible_from: Option<i16>,
}

/// The request of an API.
pub trait ApiRequest: Wire + Default + Debug + PartialEq {
    type Response: Wire + Default + Debug + PartialEq;
    const API: &'static Api;
}

/// A value in a message.
pub trait Wire {
    /// Reads the value into `self`, which has its default.
    ///
    /// # Errors
    /// If the bytes are not such a value.
    fn decode(&mut self, input: &mut Decoder) -> Result<(), DecodeError>;

    fn encode(&self, output: &mut Encoder);

    /// The length that comes before the value, if any. It decides how null is written.
    fn length() -> Option<Length>
    where
        Self: Sized,
    {
        None
    }

    /// Replaces the value with one that is not a default.
    #[cfg(feature = "testing")]
    fn fill(&mut self, sample: &mut Sample);
}

/// The width of a length in versions that are not flexible.
#[derive(Clone, Copy, Debug)]
pub enum Length {
    /// 16 bits, for texts.
    Short,
    /// 32 bits, for bytes and arrays.
    Long,
}

/// The declaration of a field.
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) versions: RangeInclusive<i16>,
    pub(crate) nullable_from: i16,
    pub(crate) tag: Option<u32>,
}

/// The part of a request's header that is the same in all versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestHeader {
    /// The key of the API.
    pub key: i16,
    /// The version of request and response.
    pub version: i16,
    /// The response repeats it.
    pub correlation_id: i32,
    /// The name that the client gives itself.
    pub client_id: Option<String>,
}

impl RequestHeader {
    /// Reads the start of a frame, after its length. Returns the rest too.
    ///
    /// # Errors
    /// If the frame is too short, or the client id is not a text.
    pub fn decode(frame: BytesMut) -> Result<(Self, BytesMut), DecodeError> {
        let mut input = Decoder::new(frame, 0, false);
        let key = input.read()?;
        let version = input.read()?;
        let correlation_id = input.read()?;
        let client_id = input.read()?;
        Ok((Self { key, version, correlation_id, client_id }, input.into_rest()))
    }
}

impl Api {
    /// Whether the messages of this version are flexible.
    pub fn is_flexible(&self, version: i16) -> bool {
        self.flexible_from.is_some_and(|first| version >= first)
    }

    /// A decoder of the request in `rest`, which [`RequestHeader::decode`] has returned.
    ///
    /// # Errors
    /// If the tagged fields of the header are invalid.
    pub fn request_decoder(&self, version: i16, rest: BytesMut) -> Result<Decoder, DecodeError> {
        let mut input = Decoder::new(rest, version, self.is_flexible(version));
        input.structure(&[], &mut [])?;
        Ok(input)
    }

    /// The frame of a response without its length, in pieces.
    pub(crate) fn encode_response(
        &self,
        version: i16,
        correlation_id: i32,
        throttle_ms: i32,
        response: &dyn Wire,
    ) -> Vec<Bytes> {
        let mut output = Encoder::new(version, self.is_flexible(version));
        output.throttle_ms = throttle_ms;
        correlation_id.encode(&mut output);
        // A client must read the response to ApiVersions before it knows which headers the broker has.
        if self.key != API_VERSIONS_KEY {
            output.structure(&[], &[], &[]);
        }
        response.encode(&mut output);
        output.into_pieces()
    }
}
