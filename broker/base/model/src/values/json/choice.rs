//! Which member of an object a column names, in SQL and in tables.

use std::borrow::Cow;

/// Chooses the member for a name, among those that it is offered. The exact name counts, and of several the last one.
/// Without it, a name in another case counts, unless there are two such names.
#[derive(Clone, Default)]
pub enum Choice<'a, T> {
    /// No member has the name.
    #[default]
    Missing,
    /// The member with the exact name.
    Exact(T),
    /// The member whose name has another case.
    Similar(Cow<'a, str>, T),
    /// Several names have other cases.
    Ambiguous,
}

impl<'a, T> Choice<'a, T> {
    /// Offers a member whose name differs from the wanted one only by case.
    pub fn offer_similar(&mut self, name: Cow<'a, str>, value: T) {
        match self {
            Self::Similar(known, _) if *known != name => *self = Self::Ambiguous,
            Self::Missing | Self::Similar(..) => *self = Self::Similar(name, value),
            Self::Exact(_) | Self::Ambiguous => (),
        }
    }

    /// The choice among all members.
    pub fn among(members: impl Iterator<Item = (Cow<'a, str>, T)>, wanted: &str, is_exact: bool) -> Self {
        let mut choice = Self::Missing;
        for (name, value) in members {
            if name == wanted {
                choice = Self::Exact(value);
            } else if !is_exact && differs_only_by_case(&name, wanted) {
                choice.offer_similar(name, value);
            }
        }
        choice
    }

    /// The chosen member, if there is one.
    ///
    /// # Errors
    /// The cause and the remedy, if several could be meant.
    pub fn get(&self) -> Result<Option<&T>, &'static str> {
        match self {
            Self::Missing => Ok(None),
            Self::Exact(value) | Self::Similar(_, value) => Ok(Some(value)),
            Self::Ambiguous => Err("two fields differ only by case; write the exact name"),
        }
    }
}

/// Whether two names are equal in lower case.
pub fn differs_only_by_case(a: &str, b: &str) -> bool {
    if a.is_ascii() && b.is_ascii() {
        return a.eq_ignore_ascii_case(b);
    }
    a.chars().flat_map(char::to_lowercase).eq(b.chars().flat_map(char::to_lowercase))
}
