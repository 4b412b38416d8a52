//! [`ShardGuard`]: decides which shards an instance serves.
//!
//! | a further shard | the instance |
//! |---|---|
//! | is blocked or unreachable | serves the other shards |
//! | is absent, empty or not in the settings | serves the other shards, unless another instance has this one |
//! | is a copy or another database | serves nothing |

use std::time::Duration;

use catena_client::slow_store::AdaptiveTimeout;
use catena_util::task::join_all;
use futures_util::FutureExt;
use tokio::time::{sleep, timeout};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    Coverage, Shards,
    gate::State,
    lists::ShardRow,
    loss,
    monitor::{Monitor, PROBE_INTERVAL, STORE_TIMEOUT},
    opener::{Opener, Problem},
};
use crate::{Database, DatabaseKeys, OpenError, Tables};

/// How long the start of a service waits for a further shard. A slower one is opened in the background.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Owns the tasks that open, claim and probe the shards of a service.
pub struct ShardGuard {
    shards: Shards,
    openers: Vec<Opener>,
    stop: CancellationToken,
    tasks: Vec<AbortOnDropHandle<()>>,
}

impl ShardGuard {
    /// Like [`Shards::connect`], but only the first database must be available. `keys` are the service's.
    pub async fn open(
        urls: &[&str],
        tables: &Tables,
        keys: DatabaseKeys,
    ) -> Result<Self, OpenError> {
        let mut openers = Vec::new();
        let shards = if urls.is_empty() || tables.sharded.is_empty() {
            Shards::connect(urls, tables).await?
        } else {
            let first = open_first(urls, tables).boxed().await?;
            openers.extend(urls.iter().enumerate().map(|(index, url)| Opener {
                index,
                url: (*url).to_owned(),
                tables: *tables,
                first: first.patient(),
            }));
            let shards = Shards::gated(&first, urls.len(), tables, keys);
            open_further(&shards, &openers[1..]).boxed().await?;
            shards
        };

        Ok(Self {
            shards,
            openers,
            stop: CancellationToken::new(),
            tasks: Vec::new(),
        })
    }

    /// The shards. The further ones serve only after [`start`](Self::start).
    pub fn shards(&self) -> Shards {
        self.shards.clone()
    }

    /// Starts the tasks, once the first database has its [`IdentityGuard`](crate::IdentityGuard). The
    /// arguments are the same as for that guard.
    pub fn start(&mut self, is_embedded: bool, flag: &'static str) {
        let Some(keys) = self.shards.keys() else {
            return;
        };

        let watch = watch_coverage(self.shards(), keys.clone());
        let mut tasks = vec![
            self.stop
                .clone()
                .run_until_cancelled_owned(watch)
                .map(drop)
                .boxed(),
        ];

        // A single database has no other users to protect.
        if self.openers.len() > 1 {
            for opener in self.openers.drain(..) {
                let monitor = Monitor {
                    shards: self.shards.clone(),
                    keys: keys.of_shard(opener.index),
                    opener,
                    is_embedded,
                    flag,
                    claim: None,
                };
                tasks.push(monitor.run(self.stop.clone()).boxed());
            }
        }

        self.tasks.extend(
            tasks
                .into_iter()
                .map(tokio::spawn)
                .map(AbortOnDropHandle::new),
        );
    }

    /// Releases the claims, after the last request.
    pub async fn release(self) {
        self.stop.cancel();
        join_all(self.tasks).await;
    }
}

async fn open_first(urls: &[&str], tables: &Tables) -> Result<Database, OpenError> {
    let first = Database::connect(urls[0], tables).await?;
    let row = ShardRow::read(&first.patient()).await;
    match row.map_err(|error| OpenError::of(&error))? {
        Some(row) => row.check_index(0).map_err(OpenError::configuration)?,
        // A new first database takes all buckets, so every other shard must show that it has none.
        None => {
            let mut all = vec![first.clone()];
            for url in &urls[1..] {
                all.push(Database::connect(url, tables).await?);
            }
            let numbered = Shards::number_databases(&all).await;
            numbered.map_err(|error| OpenError::of(&error))?;
        }
    }

    first.migrate(&loss::TABLES).await?;
    Ok(first)
}

/// Fails only if the settings are wrong. New databases get their numbers when all others have the right ones.
async fn open_further(shards: &Shards, openers: &[Opener]) -> Result<(), OpenError> {
    let mut missing = Vec::new();
    let attempts = Vec::from_iter(openers.iter().map(|opener| attach(shards, opener, false)));
    for (opener, result) in openers.iter().zip(join_all(attempts).await) {
        match result {
            Err(problem) if problem.state == State::Missing => missing.push((opener, problem)),
            Err(problem) => tolerate(shards, opener, problem)?,
            Ok(()) => {}
        }
    }

    let coverage = shards.coverage().await;
    if let Some(bucket) = coverage.duplicated.first() {
        return Err(OpenError::configuration(format!(
            "bucket {} is in several databases, so one of them is outdated or belongs to another system",
            bucket.number()
        )));
    }

    let is_complete = coverage.missing.is_empty();
    shards
        .states()
        .send_modify(|states| states.is_lack_pending = !is_complete);

    for (opener, problem) in missing {
        if !is_complete {
            tolerate(shards, opener, problem)?;
        } else if let Err(problem) = attach(shards, opener, true).await {
            tolerate(shards, opener, problem)?;
        }
    }
    Ok(())
}

async fn attach(shards: &Shards, opener: &Opener, may_create: bool) -> Result<(), Problem> {
    let opened = timeout(OPEN_TIMEOUT, opener.open(may_create).boxed()).await;
    let database = opened.map_err(|_elapsed| Problem::no_answer())??;
    shards.databases()[opener.index].attach(database);
    Ok(())
}

fn tolerate(shards: &Shards, opener: &Opener, problem: Problem) -> Result<(), OpenError> {
    if let State::Refused(message) = problem.state {
        return Err(OpenError::configuration(message));
    }
    shards.report(opener.index, Err(problem));
    Ok(())
}

/// Keeps the map of buckets up to date, and compares this instance's shards with those in the store.
async fn watch_coverage(shards: Shards, keys: DatabaseKeys) {
    let first = shards.databases()[0].ungated();
    let mut listener = first.listen("");
    let (mut has_forgotten_removed, mut was_complete) = (false, true);
    let forget_timeout = AdaptiveTimeout::new(STORE_TIMEOUT);
    loop {
        let coverage = shards.coverage().await;
        let is_complete = coverage.misplaced().is_none();
        let lack = timeout(STORE_TIMEOUT, lack(&shards, &keys, &coverage)).await;
        shards.states().send_if_modified(|states| {
            // While the store does not answer, its last answer counts.
            let lack = lack
                .ok()
                .and_then(Result::ok)
                .unwrap_or_else(|| states.lack.clone());
            let is_modified = states.is_lack_pending || states.lack != lack;
            (states.lack, states.is_lack_pending) = (lack, false);
            is_modified
        });

        if was_complete && !is_complete && shards.can_read_all().await {
            tracing::error!(
                service = first.owner(),
                missing = coverage.missing.len(),
                duplicated = coverage.duplicated.len(),
                "some buckets are not in exactly one database, so their users are refused: list all shards, or give up a lost one"
            );
        }

        was_complete = is_complete;
        if is_complete && !has_forgotten_removed {
            let forgotten = forget_timeout.run(forget_removed(&shards, &keys)).await;
            has_forgotten_removed = forgotten == Ok(true);
        }

        sleep(PROBE_INTERVAL).await;
        if is_complete && has_forgotten_removed && shards.databases().len() == 1 {
            listener.wait_for_write().await;
        }
    }
}

/// The message for an instance that lacks buckets, and a shard that another instance has.
async fn lack(
    shards: &Shards,
    keys: &DatabaseKeys,
    coverage: &Coverage,
) -> catena_client::Result<Option<String>> {
    let Some(bucket) = coverage.missing.first() else {
        return Ok(None);
    };

    for (index, is_claimed) in keys.shards().await? {
        let is_lacking = match shards.state(index) {
            State::Missing => true,
            // Without a successor, the claims are for the lost database, and are being released.
            State::GivenUp => {
                let successor = loss::successor(shards.databases()[0].ungated(), index).await;
                successor.is_ok_and(|token| token.as_deref() != Some(""))
            }
            _ => false,
        };

        if is_claimed && is_lacking {
            return Ok(Some(format!(
                "bucket {} has moved to a database that this instance lacks: restart it with the shard {} of the other instances",
                bucket.number(),
                index + 1
            )));
        }
    }
    Ok(None)
}

/// Makes the store forget the shards that were emptied and removed from the settings, so that backups
/// do not demand them. Returns `false` while other instances use one.
async fn forget_removed(shards: &Shards, keys: &DatabaseKeys) -> catena_client::Result<bool> {
    let mut is_done = true;
    for index in keys.shards().await?.into_keys() {
        if index >= shards.databases().len() {
            is_done &= keys.of_shard(index).forget_others("").await?;
        }
    }
    Ok(is_done)
}
