//! [`Parts`]: what a service adds to other services, such as a page of the console.

use std::sync::Arc;

use http::Extensions;

use super::Module;
use crate::App;

/// The parts of one service, by their trait. The crates of the collector and the console define these traits,
/// and this crate cannot depend on them.
#[derive(Default)]
pub struct Parts(Extensions);

impl Parts {
    /// The parts with the trait `T` that a service declares.
    pub fn of<T: ?Sized + Send + Sync + 'static>(module: &dyn Module, app: &App) -> Vec<Arc<T>> {
        let mut parts = Self::default();
        module.add_parts(app, &mut parts);
        parts.0.remove().unwrap_or_default()
    }

    /// Adds a part. Name its trait, as in `add::<dyn Section>(…)`.
    pub fn add<T: ?Sized + Send + Sync + 'static>(&mut self, part: Arc<T>) {
        self.0.get_or_insert_default::<Vec<Arc<T>>>().push(part);
    }
}
