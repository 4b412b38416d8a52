//! [`ProtectedCall`]: the state that the steps of a call share.

use std::sync::Arc;

use catena_registry::channel::Call;

use super::ResponseDeadline;
use crate::{method::MethodState, settings::IdempotencyLevel};

/// A call to a method. Each step is in a file of its own.
pub(super) struct ProtectedCall<'a, S> {
    pub(super) method: &'a Arc<MethodState>,
    pub(super) sender: &'a S,
    pub(super) call: Call,
    pub(super) level: IdempotencyLevel,
    pub(super) response_deadline: Option<ResponseDeadline>,
}

impl<S> ProtectedCall<'_, S> {
    /// Whether the request has no further effect if the service gets it twice.
    pub(super) fn is_idempotent(&self) -> bool {
        self.level != IdempotencyLevel::Unknown
    }
}
