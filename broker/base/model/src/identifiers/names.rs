//! Names that users choose. A value of these types is always valid.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::limits::{
    GROUP_NAME_CHARS_MAX, INSTANCE_ID_CHARS_MAX, MEMBER_ID_CHARS_MAX, NAME_BYTES_MAX, PROCESSOR_NAME_CHARS_MAX,
    SUBJECT_NAME_BYTES_MAX, TRANSACTIONAL_ID_CHARS_MAX,
};
use crate::{PartitionIndex, TopicId};

/// Why a name was rejected. The message contains the whole rule.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{} have 1 to {} characters{}; {name:?} {fault}", rule.kind, rule.chars_max, rule.rest)]
pub struct NameError {
    rule: &'static Rule,
    name: String,
    fault: String,
}

/// The rule for one kind of names.
#[derive(Debug, PartialEq, Eq)]
struct Rule {
    /// The names that the rule is for, as a plural.
    kind: &'static str,
    chars_max: usize,
    bytes_max: usize,
    alphabet: Alphabet,
    reserved: &'static [&'static str],
    /// The part of the message after the length.
    rest: &'static str,
}

#[derive(Debug, PartialEq, Eq)]
enum Alphabet {
    /// ASCII letters, ASCII digits, and these.
    AsciiAnd(&'static [char]),
    /// All characters except control characters.
    Printable,
}

/// The names that are reserved for the broker's own topics, besides those of processors and mirrors.
const INTERNAL_TOPICS: [&str; 4] = ["__consumer_offsets", "__transaction_state", "__modules", "__audit"];

const TOPIC: Rule = Rule {
    kind: "topic names",
    chars_max: NAME_BYTES_MAX,
    bytes_max: usize::MAX,
    alphabet: Alphabet::AsciiAnd(&['.', '_', '-']),
    reserved: &[".", ".."],
    rest: " of a-z A-Z 0-9 . _ - and are not \".\" or \"..\"",
};
const GROUP: Rule = Rule { kind: "group names", chars_max: GROUP_NAME_CHARS_MAX, ..INSTANCE };
const MODULE: Rule = Rule { kind: "module names", ..TOPIC };
const INLET: Rule = Rule { kind: "inlet names", ..TOPIC };
const PROJECT: Rule = Rule { kind: "project names", ..TOPIC };
const PROCESSOR: Rule = Rule { kind: "processor names", chars_max: PROCESSOR_NAME_CHARS_MAX, ..TOPIC };
/// The start of the group names and transactional ids of processors.
const OF_PROCESSORS: &str = "__processor.";
const MIRROR: Rule = Rule { kind: "mirror names", ..PROCESSOR };
/// The start of the internal topic and of the transactional id of a mirror.
const OF_MIRRORS: &str = "__mirror.";
const MEMBER: Rule = Rule {
    kind: "member ids",
    chars_max: MEMBER_ID_CHARS_MAX,
    bytes_max: usize::MAX,
    alphabet: Alphabet::AsciiAnd(&['_', '-']),
    reserved: &[],
    rest: " of a-z A-Z 0-9 _ -",
};
const INSTANCE: Rule = Rule {
    kind: "instance ids",
    chars_max: INSTANCE_ID_CHARS_MAX,
    bytes_max: usize::MAX,
    alphabet: Alphabet::Printable,
    reserved: &[],
    rest: ", none of them a control character",
};
const TRANSACTIONAL: Rule = Rule { kind: "transactional ids", chars_max: TRANSACTIONAL_ID_CHARS_MAX, ..INSTANCE };
const SUBJECT: Rule = Rule {
    kind: "subjects",
    chars_max: SUBJECT_NAME_BYTES_MAX,
    bytes_max: SUBJECT_NAME_BYTES_MAX,
    rest: ", counted in bytes of UTF-8, none of them a control character",
    ..INSTANCE
};

impl Rule {
    fn check(&'static self, name: &str) -> Result<Arc<str>, NameError> {
        let chars = name.chars().count();
        let fault = if chars == 0 {
            "is empty".to_owned()
        } else if chars > self.chars_max {
            format!("has {chars} characters")
        } else if name.len() > self.bytes_max {
            format!("has {} bytes", name.len())
        } else if let Some(c) = name.chars().find(|c| !self.alphabet.has(*c)) {
            format!("has {c:?}")
        } else if self.reserved.contains(&name) {
            "is reserved".to_owned()
        } else {
            return Ok(name.into());
        };
        let shown = name.chars().take(self.chars_max + 1).collect();
        Err(NameError { rule: self, name: shown, fault })
    }
}

impl Alphabet {
    fn has(&self, c: char) -> bool {
        match self {
            Self::AsciiAnd(more) => c.is_ascii_alphanumeric() || more.contains(&c),
            Self::Printable => !c.is_control(),
        }
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident, $rule:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(Arc<str>);

        impl $name {
            /// Checks `name` against the rule.
            ///
            /// # Errors
            /// If the name is invalid.
            pub fn new(name: &str) -> Result<Self, NameError> {
                $rule.check(name).map(Self)
            }

            /// The name as text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl TryFrom<String> for $name {
            type Error = NameError;
            fn try_from(name: String) -> Result<Self, NameError> {
                Self::new(&name)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.as_str().to_owned()
            }
        }
    };
}

name! {
    /// A topic's name (Kafka's rule). It is never a file name.
    TopicName, TOPIC
}
name! {
    /// A consumer group's name: any text without control characters. It needs percent-encoding in a URL.
    GroupName, GROUP
}
name! {
    /// A module's name, with the rule of topics.
    ModuleName, MODULE
}
name! {
    /// An inlet's name, with the rule of topics.
    InletName, INLET
}
name! {
    /// The name of a folder of `levada apply`, with the rule of topics.
    ProjectName, PROJECT
}
name! {
    /// A processor's name. The rule is that of topics, but the name is shorter because it is part of the group's name.
    ProcessorName, PROCESSOR
}
name! {
    /// A mirror's name, with the rule of processors.
    MirrorName, MIRROR
}
name! {
    /// The id of a group member, generated by the broker. It needs no escaping in a URL.
    MemberId, MEMBER
}
name! {
    /// The id of a group member that survives its restarts (KIP-345), such as `pod-0/a`.
    InstanceId, INSTANCE
}
name! {
    /// The id of a transactional producer that survives its restarts (KIP-98), such as `billing-1`.
    TransactionalId, TRANSACTIONAL
}
name! {
    /// The name of a list of schema versions, such as `orders-value`. It needs percent-encoding in a URL.
    Subject, SUBJECT
}

/// A module in a setting or a request: `NAME` is the active version, `NAME@2` is version 2.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ModuleRef {
    pub name: ModuleName,
    /// The version, from 1; none means the active one.
    pub version: Option<u32>,
}

impl ModuleRef {
    /// Reads `module:NAME` or `module:NAME@2`; none if the text is something else.
    pub fn in_setting(text: &str) -> Option<Self> {
        Self::new(text.strip_prefix("module:")?).ok()
    }

    /// Reads `NAME` or `NAME@2`.
    ///
    /// # Errors
    /// If the name is invalid, or the version is not a positive number without leading zeros.
    pub fn new(text: &str) -> Result<Self, NameError> {
        let Some((name, digits)) = text.split_once('@') else {
            return Ok(Self { name: ModuleName::new(text)?, version: None });
        };
        let version = digits.parse().ok().filter(|version: &u32| *version > 0 && version.to_string() == digits);
        let version = version.ok_or_else(|| {
            let fault = "has no version 1, 2, .. after @".to_owned();
            NameError { rule: &MODULE, name: text.to_owned(), fault }
        })?;
        Ok(Self { name: ModuleName::new(name)?, version: Some(version) })
    }
}

impl fmt::Display for ModuleRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version {
            Some(version) => write!(f, "{}@{version}", self.name),
            None => self.name.fmt(f),
        }
    }
}

impl TryFrom<String> for ModuleRef {
    type Error = NameError;
    fn try_from(text: String) -> Result<Self, NameError> {
        Self::new(&text)
    }
}

impl From<ModuleRef> for String {
    fn from(module: ModuleRef) -> Self {
        module.to_string()
    }
}

impl MirrorName {
    /// The topic name whose permissions are those on the mirror. No such topic needs to exist.
    pub fn as_topic(&self) -> TopicName {
        TopicName(self.0.clone())
    }
}

impl TopicName {
    /// The internal topic with the commit records of a mirror.
    pub fn of_mirror(mirror: &MirrorName) -> Self {
        Self::new(&format!("{OF_MIRRORS}{mirror}")).expect("a mirror's name is short enough")
    }

    /// Whether the topic is one of the broker's own, such as `__consumer_offsets`. Users cannot produce to it.
    /// Other names may begin with `__`: tools for Kafka need such topics.
    pub fn is_internal(&self) -> bool {
        INTERNAL_TOPICS.contains(&self.as_str())
            || [OF_PROCESSORS, OF_MIRRORS].iter().any(|start| self.as_str().starts_with(start))
    }
}

impl GroupName {
    /// The group with the positions of a processor.
    pub fn of_processor(processor: &ProcessorName) -> Self {
        Self::new(&format!("{OF_PROCESSORS}{processor}")).expect("a processor's name is short enough")
    }

    /// Whether the group belongs to a processor. Users can see it, but only the broker changes it.
    pub fn is_internal(&self) -> bool {
        self.as_str().starts_with(OF_PROCESSORS)
    }
}

impl TransactionalId {
    /// The id of the transactions in which a processor writes the results of one source partition.
    pub fn of_processor(processor: &ProcessorName, source: TopicId, partition: PartitionIndex) -> Self {
        let id = format!("{OF_PROCESSORS}{processor}.{}.{partition}", source.0.simple());
        Self::new(&id).expect("a processor's name is short enough")
    }

    /// The id of the transactions of a mirror.
    pub fn of_mirror(mirror: &MirrorName) -> Self {
        Self::new(&format!("{OF_MIRRORS}{mirror}")).expect("a mirror's name is short enough")
    }

    /// Whether the id is that of a mirror.
    pub fn is_of_mirror(&self) -> bool {
        self.as_str().starts_with(OF_MIRRORS)
    }

    /// The name of the processor, if the id is that of one of its tasks.
    pub fn processor(&self) -> Option<&str> {
        self.as_str().strip_prefix(OF_PROCESSORS)?.rsplitn(3, '.').nth(2)
    }

    /// Whether the id is reserved for the broker.
    pub fn is_internal(&self) -> bool {
        self.as_str().starts_with("__")
    }

    /// Whether the broker uses the id for transactions of one request.
    pub fn is_of_requests(&self) -> bool {
        self.is_internal() && !self.as_str().starts_with(OF_PROCESSORS) && !self.is_of_mirror()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::PARTITIONS_MAX;

    #[test]
    fn valid_names_are_accepted() {
        for good in ["a", "x.y", "x_y", "A-9", "...", &"a".repeat(249)] {
            assert_eq!(TopicName::new(good).expect(good).as_str(), good);
        }
    }

    #[test]
    fn invalid_names_are_rejected_with_the_rule() {
        for bad in ["", ".", "..", "a/b", "a%2Fb", "a b", "ümlaut", "日本", "a\0", &"a".repeat(250)] {
            let error = TopicName::new(bad).expect_err(bad).to_string();
            assert!(error.starts_with("topic names have 1 to 249 characters of a-z A-Z 0-9 . _ - and"), "{error}");
        }
    }

    #[test]
    fn group_names_are_any_printable_text_counted_in_characters() {
        for good in ["billing/eu west", "100%?#", "..", &"日".repeat(249)] {
            assert_eq!(GroupName::new(good).expect(good).as_str(), good);
        }
        for bad in ["", "a\nb", &"a".repeat(250)] {
            let error = GroupName::new(bad).expect_err(bad).to_string();
            assert!(error.starts_with("group names have 1 to 249 characters, none of them a control"), "{error}");
        }
    }

    #[test]
    fn member_ids_are_short_and_need_no_escape_in_a_url() {
        for good in ["m", "B_7-x", &"a".repeat(64)] {
            assert_eq!(MemberId::new(good).expect(good).as_str(), good);
        }
        for bad in ["", "a.b", "a/b", "a b", "ü", &"a".repeat(65)] {
            let error = MemberId::new(bad).expect_err(bad).to_string();
            assert!(error.starts_with("member ids have 1 to 64 characters of a-z A-Z 0-9 _ -;"), "{error}");
        }
    }

    #[test]
    fn instance_ids_are_any_printable_text_counted_in_characters() {
        for good in ["pod-0/a", "日本 1", ".", &"ü".repeat(255)] {
            assert_eq!(InstanceId::new(good).expect(good).as_str(), good);
        }
        for bad in ["", "a\0", "a\nb", "\u{85}", &"ü".repeat(256)] {
            let error = InstanceId::new(bad).expect_err(bad).to_string();
            let rule = "instance ids have 1 to 255 characters, none of them a control character;";
            assert!(error.starts_with(rule), "{error}");
        }
    }

    #[test]
    fn the_group_and_the_transactional_ids_of_every_processor_are_valid() {
        let longest = ProcessorName::new(&"p".repeat(PROCESSOR_NAME_CHARS_MAX)).expect("within the rule");
        assert!(ProcessorName::new(&"p".repeat(PROCESSOR_NAME_CHARS_MAX + 1)).is_err());
        assert!(GroupName::of_processor(&longest).is_internal());
        let id = TransactionalId::of_processor(&longest, TopicId(uuid::Uuid::max()), PartitionIndex(PARTITIONS_MAX));
        assert!(id.is_internal() && !id.is_of_requests());
        let execute = TransactionalId::new("__execute-1").expect("within the rule");
        assert!(execute.is_of_requests() && !GroupName::new("__x").expect("within the rule").is_internal());
    }

    #[test]
    fn transactional_ids_are_any_printable_text_and_some_are_reserved() {
        for good in ["billing-1", "日本 1", "_", &"ü".repeat(255)] {
            assert!(!TransactionalId::new(good).expect(good).is_internal());
        }
        assert!(TransactionalId::new("__execute-1").expect("within the rule").is_internal());
        for bad in ["", "a\0", &"a".repeat(256)] {
            let error = TransactionalId::new(bad).expect_err(bad).to_string();
            let rule = "transactional ids have 1 to 255 characters, none of them a control character;";
            assert!(error.starts_with(rule), "{error}");
        }
    }
}
