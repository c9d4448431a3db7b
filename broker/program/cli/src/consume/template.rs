//! `consume --template`: prints chosen fields of a record, with the letters that `kcat` and `rpk` use.

use std::borrow::Cow;
use std::str::FromStr;

use levada_client::Record;

use crate::output::time_text;

/// The parts of each line that is printed for a record.
#[derive(Clone, Debug)]
pub(crate) struct Template(Vec<Vec<TemplateToken>>);

#[derive(Clone, Debug)]
enum TemplateToken {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Date,
    Key,
    Value,
    Headers,
}

impl Template {
    /// The value, after the key if there is a separator.
    pub(super) fn of_value(key_separator: Option<&[u8]>) -> Self {
        let key = key_separator
            .into_iter()
            .flat_map(|separator| [TemplateToken::Key, TemplateToken::Text(separator.to_vec())]);
        Self(vec![key.chain([TemplateToken::Value]).collect()])
    }

    /// The lines of a record, without line breaks.
    pub(super) fn lines<'a>(&'a self, topic: &'a str, record: &'a Record) -> impl Iterator<Item = Vec<u8>> + 'a {
        self.0.iter().map(move |parts| {
            parts.iter().fold(Vec::new(), |mut line, part| {
                line.extend_from_slice(&part.bytes(topic, record));
                line
            })
        })
    }
}

impl TemplateToken {
    fn bytes<'a>(&'a self, topic: &'a str, record: &'a Record) -> Cow<'a, [u8]> {
        match self {
            Self::Text(text) => text.into(),
            Self::Topic => topic.as_bytes().into(),
            Self::Partition => record.partition.to_string().into_bytes().into(),
            Self::Offset => record.offset.to_string().into_bytes().into(),
            Self::Timestamp => record.timestamp.to_string().into_bytes().into(),
            Self::Date => time_text(record.timestamp).into_bytes().into(),
            Self::Key => record.readable_key().unwrap_or_default().into(),
            Self::Value => record.readable_value().unwrap_or_default().into(),
            Self::Headers => {
                let headers = record.headers.iter().map(|(name, value)| match value {
                    Some(value) => [name.as_bytes(), b"=", value].concat(),
                    None => name.clone().into_bytes(),
                });
                headers.collect::<Vec<_>>().join(&b',').into()
            }
        }
    }
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.replace("\\t", "\t").replace("\\n", "\n");
        text.lines().map(parse_line).collect::<Result<_, _>>().map(Self)
    }
}

fn parse_line(mut line: &str) -> Result<Vec<TemplateToken>, String> {
    let mut parts = Vec::new();
    while let Some((text, rest)) = line.split_once('%') {
        let mut rest = rest.chars();
        let field = match rest.next() {
            Some('t') => TemplateToken::Topic,
            Some('p') => TemplateToken::Partition,
            Some('o') => TemplateToken::Offset,
            Some('T') => TemplateToken::Timestamp,
            Some('d') => TemplateToken::Date,
            Some('k') => TemplateToken::Key,
            Some('v' | 's') => TemplateToken::Value,
            Some('h') => TemplateToken::Headers,
            Some('%') => TemplateToken::Text(b"%".to_vec()),
            _ => return Err("expected t, p, o, T, d, k, v, h or % after %".to_owned()),
        };
        parts.extend([TemplateToken::Text(text.into()), field]);
        line = rest.as_str();
    }
    parts.push(TemplateToken::Text(line.into()));
    Ok(parts)
}
