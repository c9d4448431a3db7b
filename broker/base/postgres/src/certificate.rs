//! The few fields of a certificate (RFC 5280) that webpki does not give: the hash for channel binding, and what `psql`
//! accepts beyond webpki. Not here: whether to trust it (`tls`).

use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

const VERSION_TAG: u8 = 0xa0;
const EXTENSIONS_TAG: u8 = 0xa3;
const UTC_TIME_TAG: u8 = 0x17;
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];
const DNS_NAME_TAG: u8 = 0x82;
const ADDRESS_TAG: u8 = 0x87;
/// The start of the identifiers of SHA-2.
const SHA_2: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2];

/// A parsed certificate of any version.
pub struct Certificate<'a> {
    whole: &'a [u8],
    /// What the issuer has signed.
    pub(crate) signed: &'a [u8],
    /// The contents of the signature's `AlgorithmIdentifier`.
    pub(crate) algorithm: &'a [u8],
    pub(crate) signature: &'a [u8],
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    /// The whole `SubjectPublicKeyInfo`.
    pub(crate) key: &'a [u8],
    validity: &'a [u8],
    extensions: &'a [u8],
}

/// A value of DER.
#[derive(Clone, Copy)]
struct Element<'a> {
    tag: u8,
    contents: &'a [u8],
    whole: &'a [u8],
}

impl<'a> Certificate<'a> {
    /// None if a field is missing.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let mut parts = elements(elements(der).next()?.contents);
        let signed = parts.next()?;
        // It begins with the serial number and a copy of the algorithm.
        let mut fields = elements(signed.contents).skip_while(|field| field.tag == VERSION_TAG).skip(2);
        Some(Self {
            whole: der,
            signed: signed.whole,
            algorithm: parts.next()?.contents,
            signature: parts.next()?.contents.strip_prefix(&[0])?,
            issuer: fields.next()?.contents,
            validity: fields.next()?.contents,
            subject: fields.next()?.contents,
            key: fields.next()?.whole,
            extensions: fields.find(|field| field.tag == EXTENSIONS_TAG).map_or(&[], |field| field.contents),
        })
    }

    /// The data of `tls-server-end-point` (RFC 5929, 4.1). None if the signature has no single hash, as Ed25519.
    pub fn binding_hash(&self) -> Option<Vec<u8>> {
        // The last number in the identifier of the hash.
        let hash = match elements(self.algorithm).next()?.contents {
            [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, rsa] => match rsa {
                4 | 5 | 11 => 1,
                12..=14 => rsa - 10,
                // PSS names its hash in its parameters.
                10 => *self.algorithm.windows(SHA_2.len() + 1).find(|bytes| bytes.starts_with(SHA_2))?.last()?,
                _ => return None,
            },
            [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, ecdsa @ ..] => match ecdsa {
                [1] | [3, 2] => 1,
                [3, 3] => 2,
                [3, 4] => 3,
                [3, 1] => 4,
                _ => return None,
            },
            _ => return None,
        };
        match hash {
            1 => Some(Sha256::digest(self.whole).to_vec()),
            2 => Some(Sha384::digest(self.whole).to_vec()),
            3 => Some(Sha512::digest(self.whole).to_vec()),
            4 => Some(Sha224::digest(self.whole).to_vec()),
            _ => None,
        }
    }

    /// `now` has the form `20260131120000`, in UTC.
    pub fn is_valid_at(&self, now: &[u8]) -> bool {
        let mut times = elements(self.validity).map(|time| {
            let century: &[u8] = match time.contents.first() {
                _ if time.tag != UTC_TIME_TAG => b"",
                Some(b'5'..) => b"19",
                _ => b"20",
            };
            [century, time.contents.strip_suffix(b"Z").unwrap_or(time.contents)].concat()
        });
        times.next().is_some_and(|start| *start <= *now) && times.next().is_some_and(|end| *now <= *end)
    }

    /// The common name, if it counts. As for `psql`, it does so without an alternative name of the host's kind.
    pub fn common_name(&self, is_address: bool) -> Option<&'a str> {
        let tag = if is_address { ADDRESS_TAG } else { DNS_NAME_TAG };
        let extensions = elements(self.extensions).flat_map(|list| elements(list.contents));
        let names = value_of(extensions, ALTERNATIVE_NAMES).and_then(|names| elements(names).next());
        if names.is_some_and(|names| elements(names.contents).any(|name| name.tag == tag)) {
            return None;
        }
        let attributes = elements(self.subject).flat_map(|set| elements(set.contents));
        str::from_utf8(value_of(attributes, COMMON_NAME)?).ok()
    }
}

/// The last part of the first entry that begins with this identifier.
fn value_of<'a>(mut entries: impl Iterator<Item = Element<'a>>, identifier: &[u8]) -> Option<&'a [u8]> {
    let entry = entries.find(|entry| elements(entry.contents).next().is_some_and(|id| id.contents == identifier))?;
    Some(elements(entry.contents).last()?.contents)
}

/// The values in these bytes, up to the first damaged one.
fn elements(mut bytes: &[u8]) -> impl Iterator<Item = Element<'_>> {
    std::iter::from_fn(move || {
        let (start, length) = match *bytes.get(1..)? {
            [length @ 0..=0x7f, ..] => (2, usize::from(length)),
            [0x81, length, ..] => (3, usize::from(length)),
            [0x82, high, low, ..] => (4, usize::from(u16::from_be_bytes([high, low]))),
            _ => return None,
        };
        let (whole, rest) = bytes.split_at_checked(start + length)?;
        bytes = rest;
        Some(Element { tag: whole[0], contents: &whole[start..], whole })
    })
}
