//! Whether event times may come from the clocks of web pages. One page's fast clock must not make the records of other
//! users late, so such a time advances stream time neither beyond its record's timestamp, nor beyond the present.
//!
//! The first limit is exact for the topic that pages write, because the broker gives those timestamps. The second is
//! for the results of processors, whose timestamps are event times.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use levada_metadata::Image;
use levada_model::TopicName;

/// The answer for one reader's topics. It is computed once for each image.
#[derive(Default)]
pub struct PageTimes {
    image: Weak<Image>,
    are_possible: bool,
}

impl PageTimes {
    /// Checks the topics, and those from which processors compute them. The topics are the same in each call.
    pub fn follow<'a>(&mut self, image: &'a Arc<Image>, topics: impl IntoIterator<Item = &'a TopicName>) {
        if !self.are_possible && self.image.as_ptr() != Arc::as_ptr(image) {
            self.image = Arc::downgrade(image);
            self.are_possible = come_from_pages(image, topics.into_iter().collect());
        }
    }

    /// Whether the records of a ticket's bearer can reach one of the topics.
    pub fn are_possible(&self) -> bool {
        self.are_possible
    }
}

fn come_from_pages<'a>(image: &'a Image, mut unchecked: Vec<&'a TopicName>) -> bool {
    let mut seen = BTreeSet::new();
    while let Some(name) = unchecked.pop() {
        if image.topics.get(name).is_some_and(|topic| topic.has_page_writes) {
            return true;
        }
        if seen.insert(name) {
            let writers = image.writers_of(name).filter_map(|writer| image.processors.get(writer));
            unchecked.extend(writers.flat_map(|writer| &writer.spec.sources).map(|source| &source.topic));
        }
    }
    false
}
