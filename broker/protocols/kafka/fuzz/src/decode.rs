//! What must hold for any bytes: the decoder never panics, and a request that it accepts survives a round trip.

use levada_kafka::codec::{ApiRequest, Decoder, Encoder, RequestHeader};
use levada_kafka::{ApiVisitor, visit_apis};

struct Attempt<'a> {
    header: RequestHeader,
    body: &'a [u8],
    is_accepted: bool,
}

/// Returns whether a frame without its length is a request.
pub fn decode(frame: &[u8]) -> bool {
    let Ok((header, body)) = RequestHeader::decode(frame.into()) else { return false };
    let mut attempt = Attempt { header, body: &body, is_accepted: false };
    visit_apis(&mut attempt);
    attempt.is_accepted
}

impl ApiVisitor for Attempt<'_> {
    fn visit<R: ApiRequest>(&mut self) {
        let RequestHeader { key, version, .. } = self.header;
        if key == R::API.key
            && R::API.versions.contains(&version)
            && let Ok(request) =
                R::API.request_decoder(version, self.body.into()).and_then(|mut input| input.read::<R>())
        {
            let mut output = Encoder::new(version, R::API.is_flexible(version));
            request.encode(&mut output);
            let bytes = output.into_pieces().concat();
            assert_eq!(Decoder::new(bytes[..].into(), version, R::API.is_flexible(version)).read(), Ok(request));
            self.is_accepted = true;
        }
    }
}
