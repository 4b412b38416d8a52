//! [`Monitor`]: the task that opens one shard, holds its claim, and probes it.

use std::{pin::pin, time::Duration};

use catena_middleware::Result;
use futures_util::FutureExt;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    Shards,
    gate::State,
    lists::{buckets_in, list_of},
    loss,
    opener::{Opener, Problem},
};
use crate::{DB_NOT_WRITABLE, Database, DatabaseKeys, IdentityGuard, identity, values};

pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// A shard that takes longer for a probe counts as failed. A backup holds its locks for less than this.
const PROBE_TIMEOUT: Duration = Duration::from_millis(2500);

/// A client needs 2.5 s to give up on an unreachable store.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct Monitor {
    pub(super) shards: Shards,
    pub(super) opener: Opener,
    pub(super) keys: DatabaseKeys,
    pub(super) is_embedded: bool,
    pub(super) flag: &'static str,
    pub(super) claim: Option<IdentityGuard>,
}

impl Monitor {
    pub(super) async fn run(mut self, stop: CancellationToken) {
        stop.run_until_cancelled(self.watch().boxed()).await;
        if let Some(claim) = self.claim {
            claim.release().await;
        }
    }

    /// Returns when a shard that was in use has been given up.
    async fn watch(&mut self) {
        let (first, index) = (self.opener.first.clone(), self.opener.index);
        // An instance whose first database is refused must not decide what the shards are.
        while first.admit().await.is_err() {
            sleep(PROBE_INTERVAL / 10).await;
        }

        let (database, token) = loop {
            let mut problem = match self.open_and_claim().boxed().await {
                Ok(claimed) => break claimed,
                Err(problem) => problem,
            };
            if loss::successor(&first, index)
                .await
                .is_ok_and(|token| token.as_deref() == Some(""))
            {
                problem = Problem::given_up();
            }
            self.shards.report(index, Err(problem));
            sleep(PROBE_INTERVAL).await;
        };
        self.shards.report(index, Ok(()));

        // The probe of a lost server takes long, and must not delay the release of the claim.
        tokio::select! {
            () = self.keep_probing(&database) => {}
            () = self.until_given_up(&token), if index > 0 => {}
        }
        self.shards.report(index, Err(Problem::given_up()));
    }

    async fn keep_probing(&self, database: &Database) {
        let location = identity::file_location(database);
        loop {
            let result = match identity::file_location(database) == location {
                true => self.probe(database).boxed().await,
                false => Err(Problem::new(
                    State::Unreachable,
                    "its file was deleted or replaced",
                )),
            };
            self.shards.report(self.opener.index, result);
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn until_given_up(&self, token: &str) {
        loop {
            match loss::successor(&self.opener.first, self.opener.index).await {
                Ok(Some(successor)) if successor != token => return,
                Ok(_) | Err(_) => sleep(PROBE_INTERVAL).await,
            }
        }
    }

    /// Returns the database and its token. After a failure, it continues where it has stopped.
    async fn open_and_claim(&mut self) -> Result<(Database, String), Problem> {
        let (first, index) = (&self.opener.first, self.opener.index);
        if index == 0 {
            return Ok((first.clone(), String::new()));
        }

        let gated = &self.shards.databases()[index];
        let is_complete = self.shards.coverage().await.missing.is_empty();
        if !gated.is_open() {
            gated.attach(self.opener.open(is_complete).await?);
        }

        let database = gated.ungated().patient();
        let token = identity::token(&database).await?;
        if self.claim.is_none() {
            if is_complete && buckets_in(&list_of(&database).await?).is_empty() {
                self.forget_predecessor(&token).await?;
            }
            let claim =
                IdentityGuard::start(&database, self.keys.clone(), self.is_embedded, self.flag)
                    .await?;
            database.require(claim.admission());
            self.claim = Some(claim);
        }

        check_claim(&database).await?;
        if loss::successor(first, index)
            .await?
            .is_some_and(|successor| successor != token)
        {
            if !buckets_in(&list_of(&database).await?).is_empty() {
                return Err(Problem::given_up());
            }
            loss::set_successor(first, index, &token).await?;
        }
        Ok((database, token))
    }

    /// A shard without buckets can be replaced without a command, once no instance uses it.
    async fn forget_predecessor(&self, token: &str) -> Result<(), Problem> {
        match timeout(STORE_TIMEOUT, self.keys.forget_others(token)).await {
            Ok(Ok(false)) => Err(Problem::refused(format!(
                "other instances use another database as shard {}: restart this instance with the same {} as theirs",
                self.opener.index + 1,
                self.flag
            ))),
            // The claim handles a store that does not answer.
            _ => Ok(()),
        }
    }

    async fn probe(&self, database: &Database) -> Result<(), Problem> {
        check_claim(database).await?;
        self.report_delay(list_of(database), Problem::no_answer())
            .await?;

        let delayed = Problem::new(State::Locked, "a write does not get its locks");
        let written = self.report_delay(self.try_write(database), delayed).await;
        written.map_err(|error| {
            let state = match error.is(&DB_NOT_WRITABLE) {
                true => State::ReadOnly,
                false => State::Locked,
            };
            Problem {
                state,
                ..error.into()
            }
        })
    }

    /// Takes the locks that a write needs, and changes nothing.
    async fn try_write(&self, database: &Database) -> Result<()> {
        let mut tx = database.begin().await?;
        let mut tables = vec!["catena_outbox"];
        tables.extend(self.shards.tables().iter().map(|table| table.name));
        for table in tables {
            tx.execute(&format!("DELETE FROM {table} WHERE 1 = 0"), values![])
                .await?;
        }
        Ok(())
    }

    /// Waits for a probe, and reports `problem` meanwhile if the probe is slow.
    async fn report_delay<T>(&self, probe: impl Future<Output = T>, problem: Problem) -> T {
        let mut probe = pin!(probe);
        if let Ok(result) = timeout(PROBE_TIMEOUT, &mut probe).await {
            return result;
        }
        self.shards.report(self.opener.index, Err(problem));
        probe.await
    }
}

async fn check_claim(database: &Database) -> Result<(), Problem> {
    let admitted = database.admit().await;
    admitted.map_err(|error| Problem::refused(error.message().to_owned()))
}
