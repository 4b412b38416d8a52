//! The options of a registry.

use std::{path::PathBuf, time::Duration};

/// Options of a [`Registry`](crate::Registry).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryOptions {
    /// Separates environments that share one store. Only keys of the native layout, overrides,
    /// settings and client slots contain the namespace. Default: `default`.
    pub namespace: String,
    /// How long discovery keeps instances that are missing after the store was restored or wiped.
    /// Default: 5 minutes. While the store is unreachable, the last known instances are kept
    /// without a limit.
    pub keep_last: Duration,
    /// How long [`Discovery::instances`](crate::Discovery::instances) waits for the first read of a
    /// service. Default: 30 seconds.
    pub start_wait: Duration,
    /// The file in which the last known instances are cached, for a start while the store is
    /// unreachable. Each process needs a file of its own. Default: `None`, no cache. See
    /// [`with_cache_file`](Self::with_cache_file).
    pub cache_file: Option<PathBuf>,
}

impl Default for RegistryOptions {
    fn default() -> Self {
        Self {
            namespace: "default".to_owned(),
            keep_last: Duration::from_secs(300),
            start_wait: Duration::from_secs(30),
            cache_file: None,
        }
    }
}

impl RegistryOptions {
    /// Sets the file in which the last known instances are cached.
    #[must_use]
    pub fn with_cache_file(mut self, file: impl Into<Option<PathBuf>>) -> Self {
        self.cache_file = file.into();
        self
    }
}
