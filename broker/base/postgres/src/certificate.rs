//! The few fields of a certificate (RFC 5280) that webpki does not give: the hash for channel binding, and what `psql`
//! accepts beyond webpki. Not here: whether to trust it (`tls`).

use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use yasna::models::ObjectIdentifier;
use yasna::tags::{TAG_SEQUENCE, TAG_SET, TAG_UTCTIME};
use yasna::{ASN1Result, BERReader, BERReaderSeq, Tag, TagClass, parse_der};

const COMMON_NAME: &[u64] = &[2, 5, 4, 3];
const ALTERNATIVE_NAMES: &[u64] = &[2, 5, 29, 17];
const DNS_NAME: u64 = 2;
const ADDRESS: u64 = 7;
/// The kinds of alternative names without parts: the two above, an email address, a URI and a registered id.
const PLAIN_NAMES: [u64; 5] = [DNS_NAME, ADDRESS, 1, 6, 8];

/// A parsed certificate of any version. Its fields are in DER.
#[derive(Default)]
pub struct Certificate<'a> {
    whole: &'a [u8],
    /// What the issuer has signed.
    pub(crate) signed: &'a [u8],
    /// The identifier of the signature's algorithm, and its parameters.
    pub(crate) algorithm: Vec<&'a [u8]>,
    /// The bits of the signature, without their DER header.
    pub(crate) signature: Vec<u8>,
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    /// The `SubjectPublicKeyInfo`.
    pub(crate) key: &'a [u8],
    validity: &'a [u8],
    extensions: &'a [u8],
}

impl<'a> Certificate<'a> {
    /// Parses a certificate. Returns `None` if a field is missing or damaged.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let mut certificate = Self { whole: der, ..Self::default() };
        parse_der(der, |reader| reader.read_sequence(|fields| certificate.read(fields))).ok()?;
        Some(certificate)
    }

    /// The data of `tls-server-end-point` (RFC 5929, 4.1). None if the signature has no single hash, as Ed25519.
    pub fn binding_hash(&self) -> Option<Vec<u8>> {
        let mut identifier = first_identifier(self.algorithm.first()?)?;
        // RSASSA-PSS names its hash in its parameters.
        if matches!(identifier[..], [1, 2, 840, 113_549, 1, 1, 10]) {
            identifier = first_identifier(self.algorithm.get(1)?)?;
        }
        // The patterns are those of RSA, ECDSA and the hash alone. SHA-256 also stands for MD5 and SHA-1.
        Some(match identifier[..] {
            [1, 2, 840, 113_549, 1, 1, 4 | 5 | 11]
            | [1, 2, 840, 10045, 4, 1]
            | [1, 2, 840, 10045, 4, 3, 2]
            | [2, 16, 840, 1, 101, 3, 4, 2, 1] => Sha256::digest(self.whole).to_vec(),
            [1, 2, 840, 113_549, 1, 1, 12] | [1, 2, 840, 10045, 4, 3, 3] | [2, 16, 840, 1, 101, 3, 4, 2, 2] => {
                Sha384::digest(self.whole).to_vec()
            }
            [1, 2, 840, 113_549, 1, 1, 13] | [1, 2, 840, 10045, 4, 3, 4] | [2, 16, 840, 1, 101, 3, 4, 2, 3] => {
                Sha512::digest(self.whole).to_vec()
            }
            [1, 2, 840, 113_549, 1, 1, 14] | [1, 2, 840, 10045, 4, 3, 1] | [2, 16, 840, 1, 101, 3, 4, 2, 4] => {
                Sha224::digest(self.whole).to_vec()
            }
            _ => return None,
        })
    }

    /// `now` has the form `20260131120000`, in UTC.
    pub fn is_valid_at(&self, now: &[u8]) -> bool {
        let times = parse_der(self.validity, |reader| reader.collect_sequence_of(read_time));
        matches!(times.as_deref(), Ok([start, end]) if **start <= *now && *now <= **end)
    }

    /// The common name, if it counts. As for `psql`, it does so without an alternative name of the host's kind.
    pub fn common_name(&self, is_address: bool) -> Option<String> {
        if let Some(names) = value_of(self.extensions, ALTERNATIVE_NAMES) {
            let kinds = parse_der(&names, |reader| reader.collect_sequence_of(read_kind_of_name)).ok()?;
            if kinds.contains(if is_address { &ADDRESS } else { &DNS_NAME }) {
                return None;
            }
        }
        String::from_utf8(value_of(self.subject, COMMON_NAME)?).ok()
    }

    fn read(&mut self, fields: &mut BERReaderSeq<'a, '_>) -> ASN1Result<()> {
        let ((), signed) =
            fields.next().read_with_buffer(|reader| reader.read_sequence(|tbs| self.read_signed(tbs)))?;
        self.signed = signed;
        self.algorithm = read_parts(fields.next())?;
        self.signature = fields.next().read_bitvec_bytes()?.0;
        Ok(())
    }

    fn read_signed(&mut self, fields: &mut BERReaderSeq<'a, '_>) -> ASN1Result<()> {
        let _version = fields.read_optional(|reader| reader.read_tagged(Tag::context(0), read_encoded))?;
        let _serial_number = read_encoded(fields.next())?;
        let _algorithm = read_encoded(fields.next())?;
        for field in [&mut self.issuer, &mut self.validity, &mut self.subject, &mut self.key] {
            *field = read_encoded(fields.next())?;
        }
        for unique_id in [Tag::context(1), Tag::context(2)] {
            fields.read_optional(|reader| reader.read_tagged_implicit(unique_id, |reader| reader.read_bytes()))?;
        }
        self.extensions = fields.read_optional(read_encoded)?.unwrap_or_default();
        Ok(())
    }
}

/// The contents of the last part of the first entry with this identifier, in a name or in the extensions.
fn value_of(groups: &[u8], identifier: &[u64]) -> Option<Vec<u8>> {
    let mut entries = parts_of(groups).into_iter().flat_map(parts_of);
    let entry = entries.find(|entry| first_identifier(entry).is_some_and(|own| own == identifier))?;
    parse_der(parts_of(entry).last()?, read_contents).ok()
}

/// The object identifier with which a value begins, at any depth.
fn first_identifier(der: &[u8]) -> Option<Vec<u64>> {
    let own = parse_der(der, |reader| reader.read_oid()).ok();
    own.map(ObjectIdentifier::into_components).or_else(|| first_identifier(parts_of(der).first()?))
}

fn parts_of(der: &[u8]) -> Vec<&[u8]> {
    parse_der(der, read_parts).unwrap_or_default()
}

/// The digits of a time, with its century.
fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<Vec<u8>> {
    let has_century = reader.lookahead_tag()? != TAG_UTCTIME;
    let time = read_contents(reader)?;
    let century: &[u8] = match time.first() {
        _ if has_century => b"",
        Some(b'5'..) => b"19",
        _ => b"20",
    };
    Ok([century, time.trim_suffix(b"Z")].concat())
}

fn read_kind_of_name(reader: BERReader<'_, '_>) -> ASN1Result<u64> {
    let kind = reader.lookahead_tag()?.tag_number;
    if PLAIN_NAMES.contains(&kind) { read_contents(reader).map(|_| kind) } else { read_parts(reader).map(|_| kind) }
}

/// Any value without implicit tags. yasna's own `read_der` panics on a length near `usize::MAX`.
fn read_encoded<'a>(reader: BERReader<'a, '_>) -> ASN1Result<&'a [u8]> {
    let tag = reader.lookahead_tag()?;
    let has_parts = [TAG_SEQUENCE, TAG_SET].contains(&tag) || tag.tag_class == TagClass::ContextSpecific;
    let read =
        reader.read_with_buffer(
            |reader| if has_parts { read_parts(reader).map(drop) } else { read_contents(reader).map(drop) },
        );
    Ok(read?.1)
}

fn read_parts<'a>(reader: BERReader<'a, '_>) -> ASN1Result<Vec<&'a [u8]>> {
    let tag = reader.lookahead_tag()?;
    reader.read_tagged_implicit(tag, |reader| reader.collect_sequence_of(read_encoded))
}

fn read_contents(reader: BERReader<'_, '_>) -> ASN1Result<Vec<u8>> {
    let tag = reader.lookahead_tag()?;
    reader.read_tagged_implicit(tag, |reader| reader.read_bytes())
}
