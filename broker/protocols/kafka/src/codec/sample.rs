//! Messages with a value in every field, for tests of the codec and of hostile input.

use super::{Field, Wire};

/// The source of the values of one message. Fields near each other get different values.
pub struct Sample {
    version: i16,
    last: u8,
}

impl Sample {
    /// A message with values in all fields of this version, and two elements in each array.
    pub fn message<T: Wire + Default>(version: i16) -> T {
        Self { version, last: 0 }.value()
    }

    pub(super) fn value<T: Wire + Default>(&mut self) -> T {
        let mut value = T::default();
        value.fill(self);
        value
    }

    /// A number from 1 to 127.
    pub(super) fn number(&mut self) -> u8 {
        self.last = self.last % 127 + 1;
        self.last
    }

    pub(crate) fn structure(&mut self, fields: &[Field], values: &mut [&mut dyn Wire]) {
        for (field, value) in fields.iter().zip(values) {
            if field.versions.contains(&self.version) {
                value.fill(self);
            }
        }
    }
}
