//! Boxing of large futures.

use futures_util::future::BoxFuture;

/// Like `Box::pin(create())`, but creates the future in its box. `Box::pin` creates it on the stack and
/// copies it, and the future of a request has several kilobytes.
#[inline(always)]
pub fn boxed<'a, F: Future + Send + 'a>(create: impl FnOnce() -> F) -> BoxFuture<'a, F::Output> {
    let memory = Box::<F>::new_uninit();
    let future: Box<F> = Box::write(memory, create());
    Box::into_pin(future)
}
