//! The current span.

use std::{
    cell::Cell,
    pin::Pin,
    task::{Context, Poll},
};

use super::Span;

thread_local! {
    static CURRENT: Cell<Option<Span>> = const { Cell::new(None) };
}

/// Makes a span the current one, and returns the previous one.
pub(super) fn replace(span: Option<Span>) -> Option<Span> {
    CURRENT.try_with(|current| current.replace(span)).ok()?
}

impl Span {
    /// The span of the future that is being polled.
    pub fn current() -> Option<Self> {
        let span = replace(None)?;
        replace(Some(span.clone()));
        Some(span)
    }

    /// Runs a future with this as the current span.
    pub fn scope<F: Future>(self, future: F) -> Scoped<F> {
        Self::scope_of(Some(self), future)
    }

    /// Like [`scope`](Self::scope). With `None`, the future has no current span.
    pub fn scope_of<F: Future>(span: Option<Self>, future: F) -> Scoped<F> {
        Scoped { span, future }
    }

    /// Calls a function with this as the current span.
    pub fn in_scope<T>(&self, call: impl FnOnce() -> T) -> T {
        let mut span = Some(self.clone());
        let _entered = Entered::new(&mut span);
        call()
    }
}

/// Exchanges the current span with the one in a slot, and again when it is dropped.
struct Entered<'a>(&'a mut Option<Span>);

impl<'a> Entered<'a> {
    #[inline]
    fn new(slot: &'a mut Option<Span>) -> Self {
        *slot = replace(slot.take());
        Self(slot)
    }
}

impl Drop for Entered<'_> {
    #[inline]
    fn drop(&mut self) {
        *self.0 = replace(self.0.take());
    }
}

pin_project_lite::pin_project! {
    /// A future with a current span.
    pub struct Scoped<F> {
        #[pin]
        future: F,
        span: Option<Span>,
    }
}

impl<F: Future> Future for Scoped<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _entered = Entered::new(this.span);
        this.future.poll(cx)
    }
}
