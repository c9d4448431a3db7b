//! Checks the document of a mirror, and takes the password out of it. Not here: the checks of the database (`check`).

use levada_access::Secret;
use levada_api::{PutMirror, SecretText};
use levada_metadata::{MirrorImage, MirrorPassword, MirrorSpec};
use levada_model::limits::MIRROR_DOCUMENT_BYTES_MAX;
use levada_model::{Principal, TopicName};
use levada_postgres::{DatabaseUrl, check_ca};

use crate::error::MirrorError;

const PUBLICATION_DEFAULT: &str = "levada";
/// PostgreSQL cuts longer names.
const PUBLICATION_BYTES_MAX: usize = 63;

/// A stored document, with the defaults.
#[derive(Clone, Debug)]
pub(crate) struct Document {
    /// The database URL, with the password if the mirror has one.
    pub(crate) url: DatabaseUrl,
    pub(crate) publication: String,
    pub(crate) prefix: String,
    pub(crate) ca: Option<String>,
}

impl Document {
    pub(crate) fn of(spec: &MirrorSpec) -> Result<Self, MirrorError> {
        let PutMirror { url, publication, prefix, ca } = shown_document(spec)?;
        let password = match &spec.password {
            MirrorPassword::Secret(secret) => Some(secret.expose().to_owned()),
            MirrorPassword::Unused | MirrorPassword::Missing => None,
        };
        Ok(Self {
            url: parse_url(&url)?.with_password(password),
            publication: publication.unwrap_or_else(|| PUBLICATION_DEFAULT.to_owned()),
            prefix: prefix.unwrap_or_default(),
            ca,
        })
    }
}

/// The document as the user has given it, without the password.
pub(crate) fn shown_document(spec: &MirrorSpec) -> Result<PutMirror, MirrorError> {
    serde_json::from_str(&spec.document)
        .map_err(|error| MirrorError::field("", format!("the stored definition: {error}")))
}

/// Checks a document, and returns what replaces the document of `old`.
pub(crate) fn to_spec(
    given: &PutMirror,
    old: Option<&MirrorImage>,
    who: &Principal,
) -> Result<MirrorSpec, MirrorError> {
    let url = parse_url(&given.url)?;
    let shown = PutMirror { url: SecretText(url.to_string()), ..given.clone() };
    let document = serde_json::to_string(&shown).expect("plain data has a JSON form");
    if document.len() + url.password().map_or(0, str::len) > MIRROR_DOCUMENT_BYTES_MAX {
        let reason = format!("the definition of a mirror has at most {MIRROR_DOCUMENT_BYTES_MAX} bytes");
        return Err(MirrorError::field("", reason));
    }
    if let Some(name) = &given.publication
        && (!(1..=PUBLICATION_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control))
    {
        let reason = format!("expected a name of 1 to {PUBLICATION_BYTES_MAX} bytes, without control characters");
        return Err(MirrorError::field("/publication", reason));
    }
    if let Some(pem) = &given.ca {
        check_ca(pem).map_err(|error| MirrorError::field("/ca", error))?;
    }
    check_prefix(given.prefix.as_deref().unwrap_or_default(), old)?;
    Ok(MirrorSpec { owner: who.without_login(), document, password: next_password(&url, given.ca.as_deref(), old)? })
}

fn parse_url(text: &SecretText) -> Result<DatabaseUrl, MirrorError> {
    text.0.parse::<DatabaseUrl>().map_err(|error| MirrorError::field("/url", error))
}

fn check_prefix(prefix: &str, old: Option<&MirrorImage>) -> Result<(), MirrorError> {
    // The error does not repeat the value, which may be a URL with its password in the wrong field.
    let Ok(example) = TopicName::new(&format!("{prefix}orders")) else {
        let reason = "expected the start of a topic's name: a short string of ASCII letters, digits, '.', '_' and '-'";
        return Err(MirrorError::field("/prefix", reason));
    };
    if example.is_internal() {
        return Err(MirrorError::field("/prefix", "it is reserved for the broker's own topics; choose another one"));
    }
    if let Some(old) = old.filter(|old| !old.tables.is_empty())
        && let earlier = Document::of(&old.spec)?.prefix
        && earlier != prefix
    {
        let reason = format!(
            "the mirror's tables have the prefix {earlier:?}, and cannot be renamed; keep it, or create another mirror"
        );
        return Err(MirrorError::field("/prefix", reason));
    }
    Ok(())
}

/// A stored password goes only to the server that it was given for. Otherwise a user who does not know it could make
/// the broker send it to a server of their own.
fn next_password(
    url: &DatabaseUrl,
    ca: Option<&str>,
    old: Option<&MirrorImage>,
) -> Result<MirrorPassword, MirrorError> {
    if let Some(password) = url.password() {
        return Ok(MirrorPassword::Secret(Secret::new(password.to_owned())));
    }
    let Some(old) = old.map(|old| &old.spec).filter(|old| old.password != MirrorPassword::Unused) else {
        return Ok(MirrorPassword::Unused);
    };
    let earlier = Document::of(old)?;
    if url.may_keep_password_of(&earlier.url) && ca == earlier.ca.as_deref() {
        return Ok(old.password.clone());
    }
    Err(MirrorError::field(
        "/url",
        "the host, port, user, options or ca have changed, or the server is checked less; give the password again",
    ))
}
