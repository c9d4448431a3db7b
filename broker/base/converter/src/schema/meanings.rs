//! The logical types of Kafka Connect in a schema. Connect writes only the first message of Protobuf, so only that has
//! them.

use levada_model::ConnectPlaces;

use super::Schema;
use crate::connect::{Wanted, places_of};
use crate::shape::Shape;
use crate::types::Message;

impl Schema {
    /// Like [`shape`](Self::shape), but with [`Shape::Connect`] for each logical type.
    pub fn connect_shape(&self, message: Message) -> Shape {
        if message == Message::default() { self.whole_shape(message) } else { self.shape(message) }
    }

    /// Gives the logical types in decoded JSON the wanted form. That JSON is the end of `out`, from `start` on.
    pub fn convert(&self, message: Message, wanted: &Wanted, start: usize, out: &mut Vec<u8>) {
        if let Some(places) = self.places(message) {
            let decoded = String::from_utf8(out.split_off(start)).expect("JSON is UTF-8");
            wanted.write(places, &decoded, out);
        }
    }

    pub(super) fn places(&self, message: Message) -> Option<&ConnectPlaces> {
        if message != Message::default() {
            return None;
        }
        self.places.get_or_init(|| places_of(&self.whole_shape(message))).as_ref()
    }
}
