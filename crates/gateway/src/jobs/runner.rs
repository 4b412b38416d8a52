//! [`Runner`]: the task that claims waiting jobs and runs them.
//!
//! All gateways watch the queue. The first one that creates the claim of a job runs it. Each claim
//! has a lease of its own, which the gateway renews while the job runs. So if the gateway is
//! killed, the claim disappears, and another gateway claims the job.

use std::{sync::Arc, time::Duration};

use axum::response::IntoResponse;
use catena_client::{
    Backoff, LeaseState, Result, Session, SessionOptions, Watcher,
    follow::{Follower, async_trait, follow},
    pb::Event,
};
use catena_middleware::error::Error;
use futures_util::FutureExt;
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    executor::Executor,
    response::JobResponse,
    store::{ClaimedJob, JobStore},
};
use crate::idempotency::JobLease;

/// The most jobs that a gateway runs at once.
const RUNNING_MAX: usize = 16;

/// The most jobs of one user that a gateway runs at once while other users wait.
const USER_RUNNING_MAX: usize = RUNNING_MAX / 2;

/// The TTL of claims. The jobs of a gateway that was killed wait for this time.
const TTL_SECS: i64 = 10;

/// The pauses while the store does not answer.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// How long shutdown waits for running jobs. After that, other gateways run them again.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limit for the store to delete a claim.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Claims and runs jobs.
pub(super) struct Runner {
    store: Arc<JobStore>,
    executor: Arc<Executor>,
    /// The lease with which the next job is claimed. The task that runs this job then owns the lease.
    session: Option<Session>,
    running: JoinSet<()>,
    /// The users of the running jobs.
    users: Vec<(AbortHandle, String)>,
    /// Cancelled when running jobs must stop.
    stopping: CancellationToken,
}

impl Runner {
    pub(super) fn new(store: Arc<JobStore>, executor: Executor) -> Self {
        Self {
            store,
            executor: Arc::new(executor),
            session: None,
            running: JoinSet::new(),
            users: Vec::new(),
            stopping: CancellationToken::new(),
        }
    }

    /// Runs jobs until `closing` is cancelled.
    pub(super) async fn run(mut self, closing: CancellationToken) {
        tokio::select! {
            () = follow(&mut self, BACKOFF) => {}
            () = closing.cancelled() => {}
        }
        // The shutdown can have interrupted a claim.
        self.release_claim().await;
        let finished = async { while self.running.join_next().await.is_some() {} };
        let _late = timeout(SHUTDOWN_TIMEOUT, finished).await;
        self.stopping.cancel();
        while self.running.join_next().await.is_some() {}
    }

    async fn start_waiting_jobs(&mut self) -> Result<()> {
        let mut jobs = self.store.waiting().await?;
        while !jobs.is_empty() {
            while self.running.try_join_next().is_some() {}
            if self.running.len() >= RUNNING_MAX {
                self.running.join_next().await;
                // Meanwhile, other users may have added jobs.
                jobs = self.store.waiting().await?;
                continue;
            }

            self.users.retain(|(task, _)| !task.is_finished());
            let running: Vec<&str> = self.users.iter().map(|(_, user)| &user[..]).collect();
            let next = next_job(jobs.iter().map(|job| &job.user[..]), &running);
            let waiting = jobs.remove(next);

            let lease = self.lease().await?;
            match self.store.claim(&waiting, lease).await {
                Ok(Some(job)) => self.start_job(job),
                Ok(None) => {}
                Err(error) => {
                    // The store may have executed the claim.
                    self.release_claim().await;
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    fn start_job(&mut self, job: ClaimedJob) {
        if let Some(session) = self.session.take() {
            let (store, executor) = (self.store.clone(), self.executor.clone());
            let stopping = self.stopping.clone();
            let user = job.user().to_owned();
            let task = self
                .running
                .spawn(run(store, executor, session, job, stopping).boxed());
            self.users.push((task, user));
        }
    }

    /// Deletes the last claim, if no job has started with it.
    async fn release_claim(&mut self) {
        if let Some(session) = self.session.take() {
            close(&session).await;
        }
    }

    /// The lease of the next claim.
    async fn lease(&mut self) -> Result<i64> {
        if let Some(session) = &self.session {
            let is_alive = matches!(*session.state().borrow(), LeaseState::Alive { .. });
            if is_alive {
                return Ok(session.lease());
            }
        }
        let options = SessionOptions {
            ttl_secs: TTL_SECS,
            lease: 0,
        };
        let session = Session::open(self.store.kv(), options).await?;
        let lease = session.lease();
        self.session = Some(session);
        Ok(lease)
    }
}

#[async_trait]
impl Follower for Runner {
    async fn start(&mut self) -> Result<Watcher> {
        let watcher = self.store.watch().await?;
        self.start_waiting_jobs().await?;
        Ok(watcher)
    }

    async fn apply(&mut self, _events: Vec<Event>) -> Result<()> {
        self.start_waiting_jobs().await
    }

    fn report(&mut self, error: &catena_client::Error) {
        tracing::debug!(%error, "cannot read the queue of jobs from the store");
    }
}

/// The index of the job that runs next: the oldest one, but a user with half of the running jobs
/// gives way to other users. `waiting` and `running` are the users of the jobs.
fn next_job<'a>(mut waiting: impl Iterator<Item = &'a str>, running: &[&str]) -> usize {
    let has_room = |user: &str| {
        let running = running.iter().filter(|running| **running == user);
        running.count() < USER_RUNNING_MAX
    };
    waiting.position(has_room).unwrap_or(0)
}

/// Deletes a claim. If the store does not respond, the claim is deleted when its lease expires.
async fn close(session: &Session) {
    let _late = timeout(CLOSE_TIMEOUT, session.close()).await;
}

/// Runs a job and stores its response, unless the claim is lost or the gateway stops. Then another
/// gateway runs the job again.
async fn run(
    store: Arc<JobStore>,
    executor: Arc<Executor>,
    session: Session,
    job: ClaimedJob,
    stopping: CancellationToken,
) {
    let work = async {
        let response = match &job.request {
            Some(request) => executor.execute(request, JobLease(session.lease())).await,
            None => {
                let error = Error::internal("the stored request of the job is invalid");
                JobResponse::read(error.into_response()).await
            }
        };

        let mut backoff = BACKOFF;
        // Without the response, the job would run again.
        while let Err(error) = store.finish(&job, &response).await {
            tracing::warn!(%error, job = job.id(), "cannot store the response of a job, retrying");
            let pause = backoff.pause(&mut rand::rng());
            sleep(pause).await;
        }
    };

    tokio::select! {
        () = work => {}
        error = session.lost() => {
            tracing::warn!(
                %error,
                job = job.id(),
                "a job was stopped, because its claim was lost: another gateway runs it again"
            );
        }
        () = stopping.cancelled() => {
            tracing::info!(
                job = job.id(),
                "a job was stopped, because this gateway stops: another gateway runs it again"
            );
        }
    }

    // Without the claim, another gateway can run an unfinished job at once.
    close(&session).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_with_half_of_the_jobs_gives_way_to_others() {
        let half = ["a"; USER_RUNNING_MAX];
        for (waiting, running, next) in [
            (["a", "a", "b"], &half[1..], 0),
            (["a", "a", "b"], &half[..], 2),
            (["a", "a", "a"], &half[..], 0),
            (["b", "a", "b"], &half[..], 0),
        ] {
            assert_eq!(next_job(waiting.into_iter(), running), next, "{waiting:?}");
        }
    }
}
