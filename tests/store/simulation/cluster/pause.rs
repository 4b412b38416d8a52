//! Suspends members, as SIGSTOP does: none of their tasks runs, and later they continue as if no
//! time had passed.
//!
//! A task belongs to the member whose task spawned it. This includes the tasks of openraft. The
//! tasks of a suspended member are not polled; everything that would have woken them waits until
//! the member resumes. Tasks are also counted by name, to verify that none outlives its purpose.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Duplex, NetError, Service, Task, Tasks};
use openraft::OptionalSend;
use openraft_rt::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;

use crate::sim::{self, SimRng};

thread_local! {
    /// The member whose task is being polled.
    static CURRENT: RefCell<Option<PauseControl>> = const { RefCell::new(None) };
}

/// The name of openraft's tasks.
const CONSENSUS: &str = "consensus";

/// The name of a call from another member.
const PEER_CALL: &str = "peer call";

/// The name of the task that serves a stream from another member.
pub(crate) const PEER_STREAM: &str = "peer stream";

/// Controls the tasks of one process. Clones control the same process.
#[derive(Clone, Default)]
pub(crate) struct PauseControl(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    paused: bool,
    /// Wakers of the tasks that were woken while the process was suspended.
    waiting: Vec<Waker>,
    /// The number of tasks, by name.
    tasks: BTreeMap<&'static str, usize>,
}

impl PauseControl {
    /// Suspends all tasks.
    pub(crate) fn pause(&self) {
        self.0.lock().paused = true;
    }

    /// Resumes all tasks, in the order in which they were woken. Returns their number.
    pub(crate) fn resume(&self) -> usize {
        let waiting = self.release();
        let count = waiting.len();
        waiting.into_iter().for_each(Waker::wake);
        count
    }

    /// Resumes all tasks in random order, as on a machine with several CPUs.
    pub(crate) fn resume_in_random_order(&self, rng: &SimRng) {
        let mut waiting = self.release();
        for place in (1..waiting.len()).rev() {
            waiting.swap(place, rng.below(place as u64 + 1) as usize);
        }
        waiting.into_iter().for_each(Waker::wake);
    }

    fn release(&self) -> Vec<Waker> {
        let mut state = self.0.lock();
        state.paused = false;
        std::mem::take(&mut state.waiting)
    }

    /// Makes `future` a task of the process.
    pub(crate) fn wrap<F: Future>(&self, name: &'static str, future: F) -> Pausable<F> {
        Pausable {
            count: Some(TaskCount::new(self.clone(), name)),
            future: Box::pin(future),
        }
    }

    /// The number of tasks with this name.
    pub(crate) fn tasks(&self, name: &str) -> usize {
        self.0.lock().tasks.get(name).copied().unwrap_or(0)
    }

    /// The number of tasks, by name.
    pub(crate) fn all_tasks(&self) -> BTreeMap<&'static str, usize> {
        self.0.lock().tasks.clone()
    }

    fn is_paused(&self, waker: &Waker) -> bool {
        let mut state = self.0.lock();
        if state.paused {
            state.waiting.push(waker.clone());
        }
        state.paused
    }
}

/// Counts a task of a process until it is dropped.
struct TaskCount {
    pause: PauseControl,
    name: &'static str,
}

impl TaskCount {
    fn new(pause: PauseControl, name: &'static str) -> Self {
        *pause.0.lock().tasks.entry(name).or_default() += 1;
        Self { pause, name }
    }
}

impl Drop for TaskCount {
    fn drop(&mut self) {
        let tasks = &mut self.pause.0.lock().tasks;
        if let Some(count) = tasks.get_mut(self.name) {
            *count -= 1;
            if *count == 0 {
                tasks.remove(self.name);
            }
        }
    }
}

/// A task that can be suspended, if it belongs to a process.
pub(crate) struct Pausable<F> {
    // Dropped before `count`: a task counts until nothing of it is left.
    future: Pin<Box<F>>,
    count: Option<TaskCount>,
}

impl<F: Future> Future for Pausable<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let pause = self.count.as_ref().map(|count| count.pause.clone());
        let is_paused = |pause: &PauseControl| pause.is_paused(cx.waker());
        if pause.as_ref().is_some_and(is_paused) {
            return Poll::Pending;
        }
        let before = CURRENT.replace(pause);
        let polled = self.future.as_mut().poll(cx);
        CURRENT.set(before);
        polled
    }
}

/// The simulated async runtime, with tasks that can be suspended.
#[derive(Debug)]
pub(crate) struct PausableRuntime;

impl AsyncRuntime for PausableRuntime {
    type JoinError = <SimRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <SimRuntime as AsyncRuntime>::Sleep;
    type Instant = <SimRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <SimRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <SimRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <SimRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <SimRuntime as AsyncRuntime>::Mpsc;
    type Watch = <SimRuntime as AsyncRuntime>::Watch;
    type Oneshot = <SimRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let current = CURRENT.with_borrow(Clone::clone);
        SimRuntime::spawn(Pausable {
            count: current.map(|pause| TaskCount::new(pause, CONSENSUS)),
            future: Box::pin(future),
        })
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        sim::count_step();
        SimRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        sim::count_step();
        SimRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        sim::count_step();
        SimRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        sim::count_step();
        SimRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        SimRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SimRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        // The simulation has already created the runtime. This value only provides its types.
        let _one_thread = threads;
        Self
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        SimRuntime::new(1).block_on(future)
    }
}

/// Spawns tasks that can be suspended.
pub(crate) struct PausableTasks {
    pub(crate) inner: Arc<dyn Tasks>,
    pub(crate) pause: PauseControl,
}

impl Tasks for PausableTasks {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        let future = Box::pin(self.pause.wrap(name, future));
        self.inner.spawn(name, future)
    }

    fn spawn_thread(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        let future = Box::pin(self.pause.wrap(name, future));
        self.inner.spawn_thread(name, future);
    }

    fn blocking(
        &self,
        name: &'static str,
        work: Box<dyn FnOnce() + Send>,
    ) -> BoxFuture<'static, ()> {
        self.inner.blocking(name, work)
    }
}

/// Handles requests of other members in tasks that can be suspended.
pub(crate) struct PausableService {
    pub(crate) inner: Arc<dyn Service>,
    pub(crate) pause: PauseControl,
}

impl Service for PausableService {
    fn call(&self, from: u64, method: u32, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        let inner = self.inner.clone();
        let call = async move { inner.call(from, method, body).await };
        Box::pin(self.pause.wrap(PEER_CALL, call))
    }

    fn stream(&self, from: u64, method: u32, stream: Duplex) -> BoxFuture<'static, ()> {
        let inner = self.inner.clone();
        // Tasks that the stream spawns belong to the member, so it is called inside the task.
        let serve = async move { inner.stream(from, method, stream).await };
        Box::pin(self.pause.wrap(PEER_STREAM, serve))
    }
}
