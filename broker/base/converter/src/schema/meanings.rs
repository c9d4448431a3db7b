//! The logical types of Kafka Connect in a schema. Connect writes only the first message of Protobuf, so only that has them.

use super::Schema;
use crate::connect::{Places, Wanted};
use crate::shape::Shape;
use crate::types::Message;

impl Schema {
    /// As [`shape`](Self::shape), with [`Shape::Connect`] for each logical type.
    #[must_use]
    pub fn connect_shape(&self, message: Message) -> Shape {
        if message == Message::default() { self.whole_shape(message) } else { self.shape(message) }
    }

    /// Gives the logical types in decoded JSON the wanted form. That JSON is the end of `out`, from `start` on.
    pub fn convert(&self, message: Message, wanted: &Wanted, start: usize, out: &mut Vec<u8>) {
        if let Some(places) = self.places(message) {
            let decoded = String::from_utf8(out.split_off(start)).expect("JSON is UTF-8");
            places.write_wanted(&decoded, wanted, out);
        }
    }

    pub(super) fn places(&self, message: Message) -> Option<&Places> {
        if message != Message::default() {
            return None;
        }
        self.places.get_or_init(|| Places::of(&self.whole_shape(message))).as_ref()
    }
}
