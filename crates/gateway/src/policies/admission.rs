//! [`Admission`]: the worker and the counters that a request occupies while its handler runs.

use std::{cell::Cell, pin::pin};

use catena_middleware::long_requests::Kept;

use super::{limits::Places, pool::Worker, shedding::InFlight};

tokio::task_local! {
    /// The admission of the current request. `None` after it was released.
    static CURRENT: Cell<Option<Admission>>;
}

/// The resources that a request occupies from the start of its handler until the head of the
/// response.
pub(crate) struct Admission {
    pub(super) _worker: Option<Worker>,
    /// Counts the request as in progress, if load shedding is on.
    pub(super) in_flight: Option<InFlight>,
    /// The admissions by the policies of other spellings of the request.
    pub(super) further: Vec<Self>,
    /// The places among the open responses, which outlast the other resources.
    pub(super) places: Option<Places>,
}

impl Admission {
    /// Moves the admission of the current request into a part of its handler that runs in a task of
    /// its own. So the request occupies its resources until that part has ended, even if the client
    /// disconnects.
    pub(crate) fn move_to_task<F: Future>(work: F) -> impl Future<Output = F::Output> {
        // Programs without policies have no admissions.
        let admission = CURRENT.try_with(Cell::take).ok().flatten();
        async move {
            let work = pin!(work);
            match admission {
                Some(admission) => admission.run(work).await,
                None => work.await,
            }
        }
    }

    /// Runs a handler, and releases the resources when it has returned the response. The body of
    /// the response may still have to be sent.
    pub(crate) async fn run<F: Future>(self, handler: F) -> F::Output {
        // Pinned in place, because each future that takes another by value stores it twice.
        let handler = pin!(handler);
        let handler = async {
            let response = handler.await;
            let admission = CURRENT.with(Cell::take);
            if let Some(in_flight) = admission.and_then(|admission| admission.in_flight) {
                in_flight.complete();
            }
            response
        };
        CURRENT.scope(Cell::new(Some(self)), handler).await
    }

    /// Releases the resources of the current request. Handlers call this before they wait or
    /// stream, so that other requests can run in the meantime. Returns what the request must
    /// keep until it ends.
    pub(crate) fn release_current() -> Option<Kept> {
        // Programs without policies have no admissions.
        let admission = CURRENT.try_with(Cell::take).ok()??;
        Some(admission.places?)
    }
}
