//! The exceptions of scripts: a record fails, and the other records of its call have their results. Not here: the
//! search for the record that makes a whole call fail (the callers).

use crate::ModuleCallError;

/// A script has thrown on one record of a call. Another attempt would throw again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exception {
    /// The index of the record in the call.
    pub index: usize,
    /// The message, with its line.
    pub reason: String,
}

/// The results of a call, and the records on which it has thrown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WithExceptions<T> {
    /// A record with an exception has a valid result too, which means nothing.
    pub results: T,
    /// The exceptions in order, at most one for each record.
    pub exceptions: Vec<Exception>,
}

impl<T> WithExceptions<T> {
    /// The results of a call without exceptions.
    pub fn none(results: T) -> Self {
        Self { results, exceptions: Vec::new() }
    }

    /// The results, for a caller that needs all of them.
    ///
    /// # Errors
    /// If a record has an exception.
    pub fn into_result(self) -> Result<T, ModuleCallError> {
        if self.exceptions.is_empty() { Ok(self.results) } else { Err(ModuleCallError::Exceptions(self.exceptions)) }
    }
}

impl<T> WithExceptions<Vec<T>> {
    /// Adds the results of the following records.
    pub fn append(&mut self, next: Self) {
        let first = self.results.len();
        let moved =
            next.exceptions.into_iter().map(|exception| Exception { index: first + exception.index, ..exception });
        self.exceptions.extend(moved);
        self.results.extend(next.results);
    }

    /// The result or the error of each record, in order.
    pub fn into_each(self) -> impl Iterator<Item = Result<T, ModuleCallError>> {
        let mut exceptions = self.exceptions.into_iter().peekable();
        self.results.into_iter().enumerate().map(move |(index, result)| {
            match exceptions.next_if(|exception| exception.index == index) {
                Some(exception) => Err(ModuleCallError::Exceptions(vec![exception])),
                None => Ok(result),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_appended_exception_stays_with_its_record() {
        let mut all = WithExceptions::none(vec!['a', 'b']);
        let exceptions = vec![Exception { index: 1, reason: "bad".to_owned() }];
        all.append(WithExceptions { results: vec!['c', '?', 'e'], exceptions });
        let each: Vec<_> = all.into_each().map(|result| result.map_err(|error| error.to_string())).collect();
        assert_eq!(each, [Ok('a'), Ok('b'), Ok('c'), Err("bad".to_owned()), Ok('e')]);
    }
}
