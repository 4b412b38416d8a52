//! [`Opaque`]: a box that saves compile time.

use std::{
    borrow::BorrowMut,
    fmt,
    ops::{Deref, DerefMut},
};

/// A box whose content the compiler proves to be `Send` and `Sync` only once.
///
/// Otherwise the compiler walks through all fields of a type again for each future that refers to
/// it. For large recursive types, such as connection pools, that is a large part of the time in which
/// a service compiles.
pub struct Opaque<T>(Box<dyn BorrowMut<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Boxes a value.
    pub fn new(value: T) -> Self {
        Self(Box::new(value))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

impl<T> DerefMut for Opaque<T> {
    fn deref_mut(&mut self) -> &mut T {
        (*self.0).borrow_mut()
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}
