//! A view of the storage engine with the cache of its records.

use std::sync::Arc;

use super::cache::RecordCache;
use crate::{
    Fatal,
    backend::{Backend, View},
    mvcc::interval_cache::IntervalCache,
};

/// An engine and a view of it. The view is replaced after each flush, so it keeps at most the
/// garbage of one flush alive.
pub(crate) struct EngineView {
    pub(crate) backend: Arc<dyn Backend>,
    pub(super) view: Box<dyn View>,
    /// The cache of this engine, shared by all its views.
    pub(super) cache: Arc<RecordCache>,
    /// Shared in the same way.
    pub(crate) intervals: Arc<IntervalCache>,
}

impl EngineView {
    pub(crate) fn new(backend: Arc<dyn Backend>) -> Result<Self, Fatal> {
        let view = backend.view()?;
        let cache = Arc::new(RecordCache::new());
        Ok(Self {
            backend,
            view,
            cache,
            intervals: Arc::default(),
        })
    }

    /// A new view of the same engine.
    pub(crate) fn reopened(&self) -> Result<Self, Fatal> {
        let backend = self.backend.clone();
        Ok(Self {
            view: backend.view()?,
            backend,
            cache: self.cache.clone(),
            intervals: self.intervals.clone(),
        })
    }

    pub(crate) fn view(&self) -> &dyn View {
        &*self.view
    }
}
