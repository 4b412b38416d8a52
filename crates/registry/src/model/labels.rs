//! The labels with which an instance says what its fields cannot.

use super::Instance;

impl Instance {
    /// The label of a worker, which takes no calls and has no endpoint. Its value names the machine.
    #[doc(hidden)]
    pub const WORKER_LABEL: &str = "catena-worker-on";

    /// The label of an instance that `catena dev` is starting or restarting. Calls that find no other
    /// instance wait for it.
    #[doc(hidden)]
    pub const RESTARTING_LABEL: &str = "catena-restarting";

    /// Whether the instance has [`WORKER_LABEL`](Self::WORKER_LABEL).
    #[doc(hidden)]
    pub fn is_worker(&self) -> bool {
        self.metadata.contains_key(Self::WORKER_LABEL)
    }

    pub(crate) fn is_restarting(&self) -> bool {
        self.metadata.contains_key(Self::RESTARTING_LABEL)
    }
}
