//! The hashes for S3's signatures.
//!
//! Without TLS, a signature covers a whole object. The library's own hash would keep a core for that time, and the
//! threads of requests would wait behind it.

use std::thread;

use aws_lc_rs::{digest, hmac};
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};
use object_store::{Error, Result};

/// The hash offers its core to other threads after this many bytes, which take about a tenth of a millisecond.
const SLICE_BYTES: usize = 128 << 10;

/// SHA-256, which is all that S3 uses.
#[derive(Debug)]
pub(crate) struct Hashes;

struct Digest(digest::Context, Option<digest::Digest>);
struct Hmac(hmac::Context, Option<hmac::Tag>);

impl CryptoProvider for Hashes {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        check(&algorithm)?;
        Ok(Box::new(Digest(digest::Context::new(&digest::SHA256), None)))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        check(&algorithm)?;
        Ok(Box::new(Hmac(hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret)), None)))
    }

    fn sign(&self, algorithm: SigningAlgorithm, _: &[u8]) -> Result<Box<dyn Signer>> {
        Err(Error::NotSupported { source: format!("{algorithm:?}").into() })
    }
}

impl DigestContext for Digest {
    fn update(&mut self, data: &[u8]) {
        for slice in data.chunks(SLICE_BYTES) {
            self.0.update(slice);
            if slice.len() == SLICE_BYTES {
                thread::yield_now();
            }
        }
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok((*self.1.insert(self.0.clone().finish())).as_ref())
    }
}

impl HmacContext for Hmac {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        Ok((*self.1.insert(self.0.clone().sign())).as_ref())
    }
}

fn check(algorithm: &DigestAlgorithm) -> Result<()> {
    match algorithm {
        DigestAlgorithm::Sha256 => Ok(()),
        other => Err(Error::NotSupported { source: format!("{other:?}").into() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_in_slices_is_that_of_all_bytes() {
        let bytes: Vec<u8> = (0..3 * SLICE_BYTES).map(|index| (index % 251) as u8).collect();
        let mut context = Hashes.digest(DigestAlgorithm::Sha256).expect("it is supported");
        bytes.chunks(2 * SLICE_BYTES + 7).for_each(|piece| context.update(piece));
        assert_eq!(context.finish().expect("it cannot fail"), digest::digest(&digest::SHA256, &bytes).as_ref());
    }
}
