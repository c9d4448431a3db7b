//! Finds the record because of which a batch fails, by halving the batch. Not here: what happens to it (`batches`).

use levada_model::Offset;

/// The search for records that fail, after records failed together: the parts that are processed next, and the attempts
/// of the record that failed alone.
///
/// It has only offsets, and the records are read again, so that a waiting task keeps none in memory.
#[derive(Debug, Default)]
pub(super) struct Bisection {
    /// The ends of the parts that are processed one by one, the next one last.
    ends: Vec<Offset>,
    /// The record that failed alone, and the number of attempts.
    record: Option<(Offset, u32)>,
}

impl Bisection {
    /// The end of the next part; none if nothing failed.
    pub(super) fn end(&self) -> Option<Offset> {
        self.ends.last().copied()
    }

    /// The part up to `end` failed. It is processed again in two parts. The second begins at `middle`.
    pub(super) fn split(&mut self, middle: Offset, end: Offset) {
        assert!(middle < end, "each of the two has a record");
        self.push(end);
        self.push(middle);
    }

    /// A record failed alone. Returns the number of attempts. It stays alone until the position has passed it.
    pub(super) fn failed_alone(&mut self, at: Offset) -> u32 {
        self.push(at.advance(1));
        let attempts = self.failed_attempts(at) + 1;
        self.record = Some((at, attempts));
        attempts
    }

    /// How often a record has failed alone.
    pub(super) fn failed_attempts(&self, at: Offset) -> u32 {
        self.record.filter(|(offset, _)| *offset == at).map_or(0, |(_, count)| count)
    }

    /// Everything before this position is done.
    pub(super) fn passed(&mut self, position: Offset) {
        while self.ends.pop_if(|end| *end <= position).is_some() {}
        self.record = self.record.filter(|(offset, _)| *offset >= position);
    }

    fn push(&mut self, end: Offset) {
        if self.end().is_none_or(|next| end < next) {
            self.ends.push(end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Processes records up to `count` as a task does, if those of `poison` fail. Returns which failed alone, and the
    /// number of parts.
    fn search(count: u64, poison: &[u64], attempts: u32) -> (Vec<u64>, usize) {
        let mut bisection = Bisection::default();
        let mut position = 0;
        let mut found = Vec::new();
        let mut parts = 0;
        while position < count {
            let end = bisection.end().map_or(count, |end| end.0.min(count));
            parts += 1;
            if !(position..end).any(|offset| poison.contains(&offset)) {
                position = end;
            } else if end - position > 1 {
                bisection.split(Offset(u64::midpoint(position, end)), Offset(end));
            } else if bisection.failed_alone(Offset(position)) == attempts {
                found.push(position);
                position += 1;
            }
            bisection.passed(Offset(position));
        }
        (found, parts)
    }

    #[test]
    fn one_record_among_many_is_found_in_few_parts() {
        for poison in 0..100 {
            let (found, parts) = search(100, &[poison], 3);
            assert_eq!(found, [poison]);
            assert!(parts <= 2 * 7 + 3, "{parts} parts for record {poison}");
        }
    }

    #[test]
    fn if_all_fail_each_costs_its_attempts_and_one_part_more_at_most() {
        let all: Vec<_> = (0..64).collect();
        let (found, parts) = search(64, &all, 3);
        assert_eq!(found, all);
        assert_eq!(parts, 64 * 3 + 63);
    }
}
