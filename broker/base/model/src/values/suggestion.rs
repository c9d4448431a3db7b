//! Finds the name that a user meant to type. Not here: the wording of the suggestion.

/// The maximum length of a name that is compared for a suggestion.
const SUGGESTED_BYTES_MAX: usize = 64;

/// The name of which `text` is most likely a typo. At most a third of the characters may differ; case is ignored.
pub fn closest<'a>(text: &str, names: &[&'a str]) -> Option<&'a str> {
    if text.len() > SUGGESTED_BYTES_MAX {
        return None;
    }
    let text = text.to_lowercase();
    let distances = names.iter().filter(|name| name.len() <= SUGGESTED_BYTES_MAX).filter_map(|name| {
        let lower = name.to_lowercase();
        let distance = strsim::osa_distance(&text, &lower);
        (distance * 3 <= text.chars().count().max(lower.chars().count())).then_some((distance, *name))
    });
    distances.min_by_key(|(distance, _)| *distance).map(|(_, name)| name)
}
