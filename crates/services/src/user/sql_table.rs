//! [`SqlTable`]: users in SQLite, MySQL, MariaDB or PostgreSQL.

use catena_data::{
    Access, DB_UNAVAILABLE, Database, FromRow, Insertion, OpenError, Tables, Value, is_duplicate,
    lacks_privilege, user_ids, values,
};
use catena_middleware::error::{Error, Result};

use super::{
    USER_ALREADY_EXISTS, User,
    high_water_mark::HighWaterMark,
    queries,
    table::{Changes, ValidatedUser, email_key},
};

/// Earlier releases record the first migration in `_sqlx_migrations`. It has `IF NOT EXISTS`, so
/// each release opens the databases of the others.
pub(super) const TABLES: Tables = Tables::per_dialect(
    "catena-user",
    [
        &[include_str!("../../migrations/user/sqlite/1_users.sql")],
        &[include_str!("../../migrations/user/mysql/1_users.sql")],
        &[include_str!("../../migrations/user/postgres/1_users.sql")],
    ],
);

/// How many ids above the high-water mark a database skips when it offers an old id. The store may not
/// learn of this skip, so a new incarnation must skip far more.
const OLD_ID_SKIP: i64 = 100_000;

/// A restored database can refuse an insert for its old id and for its new incarnation.
const INSERT_ATTEMPTS_MAX: usize = 4;

/// The table `users` of a database.
pub(super) struct SqlTable<'a> {
    pub(super) database: &'a Database,
    pub(super) mark: Option<&'a HighWaterMark>,
}

impl SqlTable<'_> {
    /// Refuses the table of another program, whose rows the service would show and delete.
    pub(super) async fn check_owner(&self) -> Result<(), OpenError> {
        let (database, select) = (
            self.database.patient(),
            "SELECT email_key FROM users WHERE id = 0",
        );
        match database.query(select, values![]).await {
            Err(error) if error.code() == 500 => Err(OpenError::configuration(
                "the table `users` has no column `email_key`, so it belongs to another program: use another database",
            )),
            // An outage says nothing about the table.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    pub(super) async fn insert(&self, user: ValidatedUser) -> Result<User> {
        let values = values![&user.name, &user.email, key_column(&user.email), user.age];
        let id = match self.mark {
            Some(mark) => self.insert_above_mark(values, mark).await,
            None => {
                let mut session = self.database.acquire(Access::Write).await?;
                session.insert(queries::CREATE, values).await
            }
        };
        Ok(User {
            id: id.map_err(write_error)?,
            name: user.name,
            email: user.email,
            age: user.age,
        })
    }

    async fn insert_above_mark(&self, values: Vec<Value>, mark: &HighWaterMark) -> Result<i64> {
        let mut floor = 0;
        for _ in 0..INSERT_ATTEMPTS_MAX {
            floor = mark.floor().await?;
            let known = mark.known_incarnations(floor).await?;
            let session = self.database.acquire(Access::Write).await?;
            let insert = (queries::CREATE, values.clone());
            match session
                .insert_above(insert, floor, (queries::TABLE, &known))
                .await?
            {
                Insertion::Committed(id) => {
                    mark.record(id).await;
                    return Ok(id);
                }
                Insertion::OldId => self.skip_ids(floor).await?,
                Insertion::NewIncarnation => mark.wait_for_incarnation().await?,
            }
        }
        Err(Error::of(&DB_UNAVAILABLE).with_message(format!(
            "the database repeats the ids of users: raise the sequence of users.id above {floor}"
        )))
    }

    async fn skip_ids(&self, last_id: i64) -> Result<()> {
        match user_ids::continue_above(self.database, last_id + OLD_ID_SKIP).await {
            Ok(()) => {
                tracing::warn!(last_id, "the database was behind the last id of a user, so it has skipped ids");
                Ok(())
            }
            Err(error) if lacks_privilege(&error) => Err(error.with_message(
                "the database repeats the ids of users, and refuses to skip them: in PostgreSQL, grant \
                 UPDATE on the sequence of users.id",
            )),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn get(&self, id: i64) -> Result<Option<User>> {
        let mut session = self.database.acquire(Access::Read).await?;
        User::first(&session.query(queries::GET, values![id]).await?)
    }

    pub(super) async fn list(&self, after: i64, limit: i64) -> Result<Vec<User>> {
        let mut session = self.database.acquire(Access::Read).await?;
        User::all(&session.query(queries::LIST, values![after, limit]).await?)
    }

    pub(super) async fn update(&self, id: i64, changes: Changes) -> Result<Option<User>> {
        let (age, clears) = (changes.age.flatten(), changes.age == Some(None));
        let key = changes.email.as_deref().map(key_column);
        let values = values![changes.name, changes.email, key, clears, age, id];
        let (update, read) = ((queries::UPDATE, values), (queries::GET, values![id]));
        let session = self.database.acquire(Access::Write).await?;
        let rows = session.update(update, User::COLUMNS, read).await;
        User::first(&rows.map_err(write_error)?)
    }

    /// Returns whether the user existed.
    pub(super) async fn delete(&self, id: i64) -> Result<bool> {
        let mut session = self.database.acquire(Access::Write).await?;
        Ok(session.execute(queries::DELETE, values![id]).await? > 0)
    }
}

/// The value of the column `email_key`, which is unique and cannot be null. A user without an address
/// gets a random value without `@`, so the table keeps the schema that earlier releases can use.
fn key_column(email: &str) -> String {
    email_key(email).unwrap_or_else(|| format!("none-{:032x}", rand::random::<u128>()))
}

/// For programs that query the table with sqlx.
impl<'r, R: sqlx::Row> sqlx::FromRow<'r, R> for User
where
    (i64, String, String, Option<i32>): sqlx::FromRow<'r, R>,
{
    fn from_row(row: &'r R) -> sqlx::Result<Self> {
        let (id, name, email, age) = sqlx::FromRow::from_row(row)?;
        Ok(Self {
            id,
            name,
            email,
            age,
        })
    }
}

/// Converts the error of a write. Only the email address is unique, so a duplicate is an address
/// that another user has.
fn write_error(error: Error) -> Error {
    match is_duplicate(&error) {
        true => Error::of(&USER_ALREADY_EXISTS),
        false => error,
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::user::{UserFields, UserStore};

    /// Each insert of a user then violates a deferred constraint, so its commit fails.
    const FAIL_COMMITS: &str = "CREATE TABLE parents (id INTEGER PRIMARY KEY);
            CREATE TABLE children (
                parent INTEGER REFERENCES parents (id) DEFERRABLE INITIALLY DEFERRED
            );
            CREATE TRIGGER add_orphan AFTER INSERT ON users
                BEGIN INSERT INTO children VALUES (1); END;";

    #[tokio::test]
    async fn users_of_an_earlier_release_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("users.db").display());
        let earlier = sqlx::SqlitePool::connect(&format!("{url}?mode=rwc"))
            .await
            .unwrap();
        let script = concat!(
            include_str!("../../migrations/user/sqlite/1_users.sql"),
            "INSERT INTO users VALUES (7, 'Li', 'li@b.c', 'li@b.c', NULL)"
        );
        sqlx::raw_sql(script).execute(&earlier).await.unwrap();
        earlier.close().await;
        let store = UserStore::open(&url, 0).await.unwrap();
        assert_eq!(store.get(7).await.unwrap().name, "Li");
    }

    #[tokio::test]
    async fn the_table_of_another_program_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("blog.db").display());
        let blog = sqlx::SqlitePool::connect(&format!("{url}?mode=rwc"))
            .await
            .unwrap();
        let create =
            "CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT, email TEXT, age INTEGER)";
        sqlx::raw_sql(create).execute(&blog).await.unwrap();
        blog.close().await;
        let error = UserStore::open(&url, 0).await.err().unwrap().to_string();
        assert!(error.contains("another program"), "{error}");
    }

    #[tokio::test]
    async fn a_user_is_not_acknowledged_if_the_commit_fails() {
        let store = UserStore::open("sqlite::memory:", 0).await.unwrap();
        let prepared = store.database().execute(FAIL_COMMITS, values![]).await;
        prepared.unwrap();
        let fields = UserFields {
            name: Some("Alice".to_owned()),
            email: Some("alice@example.com".to_owned()),
            age: None,
        };
        assert_eq!(store.create(fields).await.unwrap_err().code(), 500);
    }
}
