//! Tasks and concurrent futures, with little code to compile.
//!
//! The functions of the same names in tokio and futures-util compile a task's or a set's whole
//! machinery for each type of future, which is several hundred functions at each call. These
//! functions box the futures first, so that all calls share that code.

use std::any::Any;

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::task::{JoinError, JoinHandle};

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    spawn_boxed(Box::pin(future))
}

// With this attribute, optimised crates also reuse the instances of the crates below them.
#[inline(never)]
fn spawn_boxed<T: Send + 'static>(future: BoxFuture<'static, T>) -> JoinHandle<T> {
    tokio::spawn(future)
}

/// Like [`tokio::task::spawn_blocking`]. The work starts even if the result is not awaited.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Send + 'static {
    let task = spawn_blocking_boxed(Box::new(|| Box::new(work())));
    async {
        match task.await?.downcast() {
            Ok(result) => Ok(*result),
            Err(_) => unreachable!("the task returns the result of the work"),
        }
    }
}

type AnyResult = Box<dyn Any + Send>;

fn spawn_blocking_boxed(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    tokio::task::spawn_blocking(work)
}

/// Runs futures concurrently, and returns their outputs in the order of the futures.
pub fn join_all<'a, F>(futures: impl IntoIterator<Item = F>) -> BoxFuture<'a, Vec<F::Output>>
where
    F: Future<Output: Send + 'a> + Send + 'a,
{
    Box::pin(run_until(boxed(futures), |_| false))
}

/// Like [`join_all`], but returns the first error at once, and drops the other futures.
pub fn try_join_all<'a, T: Send + 'a, E: Send + 'a>(
    futures: impl IntoIterator<Item = impl Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let joined = run_until(boxed(futures), Result::is_err);
    Box::pin(async {
        let mut values = Vec::new();
        for result in joined.await {
            values.push(result?);
        }
        Ok(values)
    })
}

// This module has loops, because `collect` is also compiled again for each type of iterator.
fn boxed<'a, T>(
    futures: impl IntoIterator<Item = impl Future<Output = T> + Send + 'a>,
) -> Vec<Slot<'a, T>> {
    let mut slots = Vec::new();
    for future in futures {
        slots.push(Slot {
            future: Some(Box::pin(future)),
            output: None,
        });
    }
    slots
}

struct Slot<'a, T> {
    future: Option<BoxFuture<'a, T>>,
    output: Option<T>,
}

/// Runs all futures, or stops at an output that `is_last`. Returns the outputs so far, in order.
async fn run_until<T: Send>(mut slots: Vec<Slot<'_, T>>, is_last: fn(&T) -> bool) -> Vec<T> {
    let mut steps: Vec<BoxFuture<'_, bool>> = Vec::new();
    for Slot { future, output } in &mut slots {
        if let Some(future) = future.take() {
            steps.push(Box::pin(
                async move { is_last(output.insert(future.await)) },
            ));
        }
    }
    run_until_true(steps).await;

    let mut outputs = Vec::new();
    for slot in &mut slots {
        if let Some(output) = slot.output.take() {
            outputs.push(output);
        }
    }
    outputs
}

fn run_until_true(steps: Vec<BoxFuture<'_, bool>>) -> BoxFuture<'_, ()> {
    let mut steps = FuturesUnordered::from_iter(steps);
    Box::pin(async move { while steps.next().await == Some(false) {} })
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::{sync::Barrier, task::yield_now};

    use super::*;

    #[tokio::test]
    async fn futures_run_concurrently_and_outputs_keep_their_order() {
        let all_started = &Barrier::new(3);
        let futures = [5, 0, 2].map(|yields| async move {
            all_started.wait().await;
            for _ in 0..yields {
                yield_now().await;
            }
            yields
        });
        assert_eq!(join_all(futures).await, [5, 0, 2]);
    }

    #[tokio::test]
    async fn an_error_does_not_wait_for_other_futures() {
        let run = |result: Option<Result<u8, u8>>| async move {
            match result {
                Some(result) => result,
                None => pending().await,
            }
        };
        let failing = [Some(Ok(1)), None, Some(Err(3))].map(run);
        assert_eq!(try_join_all(failing).await, Err(3));
        let passing = [Some(Ok(1)), Some(Ok(2))].map(run);
        assert_eq!(try_join_all(passing).await, Ok(vec![1, 2]));
    }

    #[tokio::test]
    async fn blocking_work_returns_its_result_or_its_panic() {
        assert_eq!(spawn_blocking(|| 7).await.unwrap(), 7);
        let panicked = spawn_blocking::<()>(|| panic!("expected")).await;
        assert!(panicked.unwrap_err().is_panic());
    }
}
