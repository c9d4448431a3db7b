//! The members around the values of an envelope that each value gets as headers, such as `context` beside `batch`.

use levada_model::Header;
use levada_model::json::{self, JsonPointer};

use crate::envelope::steps_of;

/// The fields of an envelope that are kept, with their values in the open envelope.
#[derive(Clone, Debug, Default)]
pub struct KeptMembers(Vec<Member>);

#[derive(Clone, Debug)]
struct Member {
    /// How many `*` its pointer has.
    depth: usize,
    /// The part of the pointer after the last `*`.
    step: JsonPointer,
    /// The header for the field. It has no value while the envelope lacks the field.
    header: Header,
}

impl KeptMembers {
    /// Reads JSON pointers that are separated by commas. The last name of a pointer is the name of its header.
    ///
    /// # Errors
    /// What was expected.
    pub fn parse(list: &str, values_pointer: Option<&JsonPointer>) -> Result<Self, &'static str> {
        let value_steps = steps_of(
            values_pointer.ok_or("a values_pointer too, because the kept fields are those around its values")?,
        );
        let mut members: Vec<Member> = Vec::new();
        for text in list.split(',') {
            let pointer = text.trim().parse().map_err(|_| "JSON pointers like /context, separated by commas")?;
            let member = Member::new(&pointer, &value_steps)
                .ok_or("fields beside the path of values_pointer, such as /a/*/labels for /a/*/values")?;
            match members.iter().find(|other| other.header.name == member.header.name) {
                Some(other) if other.depth == member.depth && other.step == member.step => {}
                Some(_) => return Err("pointers with different last names, which become the names of headers"),
                None => members.push(member),
            }
        }
        Ok(Self(members))
    }

    /// Reads the members of the object that the path of the values reaches after `depth` of its `*`.
    pub(crate) fn read(&mut self, depth: usize, object: &str) {
        for member in self.0.iter_mut().filter(|member| member.depth == depth) {
            let text = member.step.find(object.as_bytes()).and_then(json::text);
            member.header.value = text.map(|text| text.into_owned().into());
        }
    }

    /// The members of the first `depth` objects on the path.
    pub(crate) fn headers(&self, depth: usize) -> impl Iterator<Item = &Header> {
        let around = self.0.iter().filter(move |member| member.depth < depth);
        around.map(|member| &member.header).filter(|header| header.value.is_some())
    }
}

impl Member {
    /// Returns `None` unless the pointer branches off the path of the values, or each value would get all values.
    fn new(pointer: &JsonPointer, value_steps: &[JsonPointer]) -> Option<Self> {
        let mut steps = steps_of(pointer);
        let step = steps.pop()?;
        let value_step = value_steps.strip_prefix(steps.as_slice())?.first()?;
        let is_beside = step.names().zip(value_step.names()).any(|(own, of_values)| own != of_values);
        let header = Header { name: step.names().last()?.to_owned(), value: None };
        is_beside.then_some(Self { depth: steps.len(), step, header })
    }
}
