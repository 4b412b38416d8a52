//! Panic handling: a panic ends the process, unless it happens in the handler of a request.
//!
//! After a panic, the state of a store is unknown, so the store must not continue. A panic in the
//! handler of a request affects only that request. Both can run in the same process. So the release
//! profile unwinds on a panic, and a panic hook decides:
//!
//! - A panic in code that runs within [`catch`] is returned to the caller of `catch`.
//! - Any other panic aborts the process before anything unwinds, like `panic = "abort"`.
//!
//! A store that is called from a request handler in the same process runs within
//! [`abort_on_panic`], so its panics abort the process, too.
//!
//! ```text
//!   hyper ─ catch( handler ─ abort_on_panic( store ) )     task, thread, worker of a database
//!                  500, continues           aborts                       aborts
//! ```

use std::{
    any::Any,
    cell::Cell,
    future::{Future, poll_fn},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    process,
};

thread_local! {
    static IS_CAUGHT: Cell<bool> = const { Cell::new(false) };
}

/// Sets whether a panic on this thread is caught. Restores the previous value when dropped.
struct CatchScope {
    previous: bool,
}

impl CatchScope {
    fn set(is_caught: bool) -> Self {
        Self {
            previous: IS_CAUGHT.replace(is_caught),
        }
    }
}

impl Drop for CatchScope {
    fn drop(&mut self) {
        IS_CAUGHT.set(self.previous);
    }
}

/// Installs a hook that aborts the process on every panic that is not caught by [`catch`]. Call it
/// once, before anything else starts.
pub fn install_hook() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        default_hook(info);
        if !IS_CAUGHT.get() {
            process::abort();
        }
    }));
}

/// Runs a part of a request. If it panics, returns the panic message. The values that it was
/// modifying may then be inconsistent, and must not be used again.
pub fn catch<T>(part: impl FnOnce() -> T) -> Result<T, String> {
    let part = AssertUnwindSafe(|| {
        let _scope = CatchScope::set(true);
        part()
    });
    catch_unwind(part).map_err(|panic| message(panic.as_ref()))
}

/// Runs work that is called within a request but is not part of it. Its panics abort the process.
pub async fn abort_on_panic<F: Future>(work: F) -> F::Output {
    let mut work = pin!(work);
    poll_fn(|cx| {
        let _scope = CatchScope::set(false);
        work.as_mut().poll(cx)
    })
    .await
}

/// The message of a panic.
fn message(panic: &(dyn Any + Send)) -> String {
    let message = panic
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned());
    format!("panic: {}", message.as_deref().unwrap_or("no message"))
}

#[cfg(test)]
mod tests {
    use std::{
        env,
        os::unix::process::ExitStatusExt,
        process::{Command, ExitStatus},
        task::{Context, Poll, Waker},
        thread,
    };

    use super::*;

    /// Environment variable that tells this program, when a test starts it again, how to panic.
    const PANIC_CASE: &str = "CATENA_TEST_PANIC";

    /// The signal that `abort` raises.
    const SIGABRT: i32 = 6;

    /// Polls a future that never waits.
    fn poll<T>(work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(done) => done,
            Poll::Pending => unreachable!("the future never waits"),
        }
    }

    #[test]
    fn only_the_part_itself_is_caught() {
        assert_eq!(catch(|| IS_CAUGHT.get()), Ok(true));
        let inner = catch(|| {
            (
                poll(abort_on_panic(async { IS_CAUGHT.get() })),
                IS_CAUGHT.get(),
            )
        });
        assert_eq!(inner, Ok((false, true)));
        let caught = catch(|| panic!("index {} is out", 7));
        assert_eq!(caught, Err::<(), _>("panic: index 7 is out".to_owned()));
        assert!(!IS_CAUGHT.get());
    }

    /// Not a test by itself: the next test starts it in a separate process, which may abort.
    #[test]
    fn panic_case() {
        let Ok(panic_case) = env::var(PANIC_CASE) else {
            return;
        };

        install_hook();
        match panic_case.as_str() {
            "caught" => assert!(catch(|| panic!("a handler's")).is_err()),
            "thread" => {
                let _ended = thread::spawn(|| panic!("a store's")).join();
            }
            "thread beside a request" => {
                let beside = || thread::spawn(|| panic!("a store's")).join();
                let _ended = catch(beside);
            }
            "store within a request" => {
                let _ended = catch(|| poll(abort_on_panic(async { panic!("a store's") })));
            }
            other => unreachable!("unknown case {other}"),
        }

        // Reached only if the process was not aborted.
        process::exit(0);
    }

    fn run(panic_case: &str) -> ExitStatus {
        let program = env::current_exe().unwrap();
        Command::new(program)
            .args(["--exact", "panic::tests::panic_case", "--nocapture"])
            .env(PANIC_CASE, panic_case)
            .output()
            .unwrap()
            .status
    }

    #[test]
    fn a_panic_outside_a_request_aborts_the_process() {
        assert_eq!(run("caught").code(), Some(0));
        for panic_case in [
            "thread",
            "thread beside a request",
            "store within a request",
        ] {
            assert_eq!(run(panic_case).signal(), Some(SIGABRT), "{panic_case}");
        }
    }
}
