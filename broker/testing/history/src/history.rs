//! The shared history that all tasks of a load write to.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::event::{At, Event};
use crate::violation::Violation;

/// The events so far, in order. Clones write to the same history.
#[derive(Clone, Debug, Default)]
pub struct History(Arc<Mutex<Vec<Event>>>);

impl History {
    /// Adds an event. Add a request before it is sent, and a response after it was received.
    pub fn note(&self, event: Event) {
        self.0.lock().push(event);
    }

    /// The index of the next event.
    pub fn now(&self) -> At {
        At(self.0.lock().len())
    }

    pub fn events(&self) -> Vec<Event> {
        self.0.lock().clone()
    }

    /// The violations in the history so far.
    pub fn check(&self) -> Vec<Violation> {
        crate::check(&self.events())
    }
}
