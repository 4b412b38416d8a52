//! The namespace that a request opens with the field `ns`.
//!
//! Such a request sees what clients of Nacos see: a team's documents and instances, without Catena's own. Its
//! links and forms keep the field.

pub(crate) const FIELD: &str = "ns";

tokio::task_local! {
    static OPEN: Option<String>;
}

/// The namespace of the current request's documents, if it has opened one.
pub(crate) fn open() -> Option<String> {
    OPEN.try_with(Clone::clone).ok().flatten()
}

pub(crate) fn scope<F: Future>(open: Option<String>, work: F) -> impl Future<Output = F::Output> {
    OPEN.scope(open, work)
}
