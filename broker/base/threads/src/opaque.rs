//! A shared value whose fields the compiler does not visit when it proves that a future is `Send`.

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::Arc;

/// An `Arc<T>` for the few central types that reach most of the broker, such as the engine.
///
/// rustc does not remember that a type is `Send` if the type contains a `dyn` or a `&'static str`. It visits all fields
/// again for each future that holds the type, which can take half of a crate's compile time. Behind this pointer, rustc
/// checks `T` only where the pointer is created. The price is one indirect call for each access.
pub struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Moves the value to the heap.
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T: Send + Sync + 'static> From<Arc<T>> for Opaque<T> {
    fn from(value: Arc<T>) -> Self {
        Self(value)
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
