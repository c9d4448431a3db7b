//! Finds the name that a user meant to type. Not here: the wording of the suggestion.

/// Longest name that is compared for a suggestion.
const SUGGESTED_BYTES_MAX: usize = 64;

/// The name of which `text` is most likely a typo. At most a third of the characters may differ; case is ignored.
pub fn closest<'a>(text: &str, names: &[&'a str]) -> Option<&'a str> {
    if text.len() > SUGGESTED_BYTES_MAX {
        return None;
    }
    let text: Vec<char> = text.to_lowercase().chars().collect();
    let distances = names.iter().filter(|name| name.len() <= SUGGESTED_BYTES_MAX).map(|name| {
        let lower: Vec<char> = name.to_lowercase().chars().collect();
        (distance(&text, &lower), text.len().max(lower.len()), *name)
    });
    distances.filter(|(distance, length, _)| distance * 3 <= *length).min_by_key(|found| found.0).map(|found| found.2)
}

/// How many characters must be added, removed, replaced or swapped with their neighbour (optimal string alignment).
fn distance(a: &[char], b: &[char]) -> usize {
    let mut rows = [vec![0; b.len() + 1], vec![0; b.len() + 1], (0..=b.len()).collect()];
    for i in 0..a.len() {
        rows.rotate_left(1);
        let [second_last, last, row] = &mut rows;
        row[0] = i + 1;
        for j in 0..b.len() {
            row[j + 1] = (last[j] + usize::from(a[i] != b[j])).min(last[j + 1] + 1).min(row[j] + 1);
            if i > 0 && j > 0 && a[i] == b[j - 1] && a[i - 1] == b[j] {
                row[j + 1] = row[j + 1].min(second_last[j - 1] + 1);
            }
        }
    }
    rows[2][b.len()]
}
