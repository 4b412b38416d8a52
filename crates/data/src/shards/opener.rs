//! [`Opener`]: opens a further shard, and tells an outage from a wrong setting.

use catena_middleware::Error;

use super::{
    gate::State,
    lists::{ShardRow, buckets_in},
    loss,
};
use crate::{Database, OpenError, Tables, identity, sqlite_file};

/// Why a shard is not served.
pub(super) struct Problem {
    pub(super) state: State,
    /// For the log.
    pub(super) cause: String,
}

impl Problem {
    pub(super) fn new(state: State, cause: &str) -> Self {
        let cause = cause.to_owned();
        Self { state, cause }
    }

    pub(super) fn refused(cause: String) -> Self {
        let state = State::Refused(cause.clone());
        Self { state, cause }
    }

    pub(super) fn no_answer() -> Self {
        Self::new(State::Unreachable, "the database does not answer")
    }

    pub(super) fn given_up() -> Self {
        Self::new(
            State::GivenUp,
            "to use this shard again, restart with an empty database in its place",
        )
    }
}

impl From<OpenError> for Problem {
    fn from(error: OpenError) -> Self {
        Self::new(State::Unreachable, &error.cause())
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        OpenError::of(&error).into()
    }
}

pub(super) struct Opener {
    pub(super) index: usize,
    pub(super) url: String,
    pub(super) tables: Tables,
    pub(super) first: Database,
}

impl Opener {
    /// A new database becomes a shard only with `may_create`. It must not take the place of a lost one.
    pub(super) async fn open(&self, may_create: bool) -> Result<Database, Problem> {
        let missing = || {
            Problem::new(
                State::Missing,
                "its database is absent or empty: bring it back, or give the shard up",
            )
        };
        if !may_create && sqlite_file(&self.url).is_some_and(|file| !file.exists()) {
            return Err(missing());
        }

        let database = match Database::open_for(&self.url, self.tables.owner).await {
            Err(error) if error.is_of_settings() => return Err(Problem::refused(error.cause())),
            opened => opened?,
        };
        database.migrate_all(&self.tables).await?;

        let patient = database.patient();
        let row = match ShardRow::read(&patient).await? {
            Some(row) => row,
            None if may_create => ShardRow::create(&patient, self.index).await?,
            None => return Err(missing()),
        };

        row.check_index(self.index).map_err(Problem::refused)?;
        if !buckets_in(&row.buckets).is_empty()
            && let Some(successor) = loss::successor(&self.first, self.index).await?
            && successor != identity::token(&patient).await?
        {
            return Err(Problem::given_up());
        }
        Ok(database)
    }
}
