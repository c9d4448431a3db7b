//! The URL of a store: a directory, or a bucket with a prefix.

use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::str::FromStr;

use levada_model::is_blank;

use crate::error::OptionsError;

const FLAG: &str = "--store-url";
/// S3 allows names of 1,024 bytes, and the names below the prefix need about 200.
const PREFIX_BYTES_MAX: usize = 700;

/// Where a store is: `file:///PATH` or `s3://BUCKET/PREFIX`. No character is escaped, as in the locations of Iceberg.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreUrl(pub(crate) Location);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    /// Absolute, and without `..`.
    Directory(PathBuf),
    /// The prefix has no slash at either end.
    Bucket { name: String, prefix: String },
}

impl StoreUrl {
    /// The URL of a directory, which need not exist.
    ///
    /// # Errors
    /// When the path is relative and the current directory is gone.
    pub fn directory(path: &Path) -> Result<Self, OptionsError> {
        let absolute = std::path::absolute(path)
            .map_err(|error| OptionsError::invalid(FLAG, &path.to_string_lossy(), &error.to_string()))?;
        let mut directory = PathBuf::new();
        for component in absolute.components() {
            if component == Component::ParentDir {
                // After a symbolic link, `..` is the parent of its target.
                directory = directory.canonicalize().unwrap_or(directory);
                directory.pop();
            } else {
                directory.push(component);
            }
        }
        Ok(Self(Location::Directory(directory)))
    }

    /// The path of a `file://` URL.
    pub fn as_directory(&self) -> Option<&Path> {
        match &self.0 {
            Location::Directory(path) => Some(path),
            Location::Bucket { .. } => None,
        }
    }
}

impl FromStr for StoreUrl {
    type Err = OptionsError;

    fn from_str(text: &str) -> Result<Self, OptionsError> {
        let text = clean(FLAG, text)?;
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let rule = match scheme.to_ascii_lowercase().as_str() {
            "file" => match check_directory(rest) {
                Ok(()) => return Self::directory(Path::new(rest)),
                Err(rule) => rule,
            },
            "s3" => match parse_bucket(rest) {
                Ok(bucket) => return Ok(Self(bucket)),
                Err(rule) => rule,
            },
            "http" | "https" => "expected s3://BUCKET/PREFIX; the address of the server belongs in --store-endpoint",
            "" if rest.starts_with(['/', '.', '~']) => "expected a URL; write a directory as file:///ABSOLUTE/PATH",
            _ => "expected file:///PATH or s3://BUCKET/PREFIX",
        };
        Err(OptionsError::invalid(FLAG, text, rule))
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Location::Directory(path) => write!(f, "file://{}", path.display()),
            Location::Bucket { name, prefix } if prefix.is_empty() => write!(f, "s3://{name}"),
            Location::Bucket { name, prefix } => write!(f, "s3://{name}/{prefix}"),
        }
    }
}

/// Removes the white space and byte order marks that an editor or a copy leaves around a value.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

/// Trims the value of a flag, and rejects quotes around it and invisible characters in it.
pub(crate) fn clean<'a>(flag: &str, text: &'a str) -> Result<&'a str, OptionsError> {
    const QUOTES: [char; 7] = ['"', '\'', '“', '”', '„', '‘', '’'];
    let text = trim(text);
    if text.starts_with(QUOTES) || text.ends_with(QUOTES) {
        return Err(OptionsError::invalid(flag, text, "the value includes quotation marks; remove them"));
    }
    match text.chars().find(|c| c.is_control() || (is_blank(*c) && *c != ' ')) {
        Some(c) => {
            let rule = format!("the value includes the invisible character U+{:04X}; remove it", u32::from(c));
            Err(OptionsError::invalid(flag, text, &rule))
        }
        None => Ok(text),
    }
}

fn check_directory(path: &str) -> Result<(), &'static str> {
    if !path.starts_with('/') {
        return Err("expected three slashes and an absolute path, as in file:///mnt/levada");
    }
    if path.trim_matches(['/', '.']).is_empty() {
        return Err("expected a directory below the root, as in file:///mnt/levada");
    }
    if path.as_bytes().windows(3).any(|three| three[0] == b'%' && three[1..].iter().all(u8::is_ascii_hexdigit)) {
        return Err("escapes such as %20 are not decoded; write the character itself");
    }
    Ok(())
}

fn parse_bucket(text: &str) -> Result<Location, &'static str> {
    let (name, prefix) = text.split_once('/').unwrap_or((text, ""));
    let prefix = prefix.trim_end_matches('/');
    if name.contains('@') {
        return Err("a URL has no keys; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    }
    if name.contains(':') {
        return Err("expected the name of a bucket after s3://; the address of the server belongs in --store-endpoint");
    }
    let is_name = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b'_'));
    if !is_name || !(3..=63).contains(&name.len()) {
        return Err(
            "expected the name of a bucket after s3://, with 3 to 63 lower-case letters, digits, dots or hyphens",
        );
    }
    if prefix.len() > PREFIX_BYTES_MAX || !(prefix.is_empty() || prefix.split('/').all(is_segment)) {
        return Err(
            "expected a prefix of at most 700 letters, digits and . _ - =, with single slashes between its parts",
        );
    }
    Ok(Location::Bucket { name: name.to_owned(), prefix: prefix.to_owned() })
}

/// Whether all readers of a table take this part of a prefix as it is written.
fn is_segment(segment: &str) -> bool {
    !matches!(segment, "" | "." | "..")
        && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-=".contains(&byte))
}
