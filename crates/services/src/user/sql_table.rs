//! [`SqlTable`]: users in SQLite, MySQL, MariaDB or PostgreSQL.

use catena_data::{Access, Database, FromRow, OpenError, Row, Tables, Value, is_duplicate, values};
use catena_middleware::error::{Error, Result};

use super::{
    USER_ALREADY_EXISTS, User, queries,
    sign_up::SignUps,
    table::{Changes, Insertion, Receipt, SignUp, ValidatedUser, email_key},
};

const CREATE_SIGN_UPS: &str = "CREATE TABLE catena_sign_ups (name {key} NOT NULL PRIMARY KEY,
    request {key} NOT NULL, time_ms BIGINT NOT NULL, user_id BIGINT NOT NULL)";

/// Earlier releases record the first migration in `_sqlx_migrations`. It has `IF NOT EXISTS`, so
/// each release opens the databases of the others.
pub(super) const TABLES: Tables = Tables::per_dialect(
    "catena-user",
    [
        &[
            include_str!("../../migrations/user/sqlite/1_users.sql"),
            CREATE_SIGN_UPS,
        ],
        &[
            include_str!("../../migrations/user/mysql/1_users.sql"),
            CREATE_SIGN_UPS,
        ],
        &[
            include_str!("../../migrations/user/postgres/1_users.sql"),
            CREATE_SIGN_UPS,
        ],
    ],
);

/// The table `users` of a database.
pub(super) struct SqlTable<'a> {
    pub(super) database: &'a Database,
}

impl SignUps for SqlTable<'_> {
    async fn insert(&self, sign_up: &SignUp, id: Option<i64>) -> Result<Insertion> {
        let ValidatedUser { name, email, age } = &sign_up.user;
        let row = values![name, email, key_column(email), *age];
        let mut session = self.database.acquire(Access::Write).await?;
        let inserted = match &sign_up.receipt {
            Some(Receipt {
                name,
                request,
                time_ms,
            }) => {
                let record = (queries::ADD_RECEIPT, values![name, request, *time_ms]);
                session
                    .insert_and_execute(queries::NEW_ROW, id, row, record)
                    .await
            }
            None => session.insert(queries::NEW_ROW, id, row).await,
        };
        match inserted {
            Err(error) if is_duplicate(&error) => Ok(Insertion::Conflict),
            inserted => inserted.map(Insertion::Created),
        }
    }

    async fn receipt(&self, name: &str) -> Result<Option<(Receipt, i64)>> {
        let rows = self
            .read_latest(queries::GET_RECEIPT, values![name])
            .await?;
        let Some(row) = rows.first() else {
            return Ok(None);
        };
        let receipt = Receipt {
            name: name.to_owned(),
            request: row.text(0)?,
            time_ms: row.integer(1)?,
        };
        Ok(Some((receipt, row.integer(2)?)))
    }

    async fn forget(&self, name: &str, id: i64) -> Result<()> {
        let mut session = self.database.acquire(Access::Write).await?;
        session
            .execute(queries::DELETE_RECEIPT, values![name, id])
            .await
            .map(drop)
    }

    async fn has_user(&self, id: i64) -> Result<bool> {
        Ok(!self
            .read_latest(queries::GET, values![id])
            .await?
            .is_empty())
    }

    async fn has_address(&self, email: &str) -> Result<bool> {
        let Some(key) = email_key(email) else {
            return Ok(false);
        };
        let found = self
            .read_latest(queries::FIND_ADDRESS, values![key])
            .await?;
        Ok(!found.is_empty())
    }
}

impl SqlTable<'_> {
    /// Reads on the connection for writes, because a replica may lack what an insert has just conflicted with.
    async fn read_latest(&self, sql: &str, values: Vec<Value>) -> Result<Vec<Row>> {
        self.database
            .acquire(Access::Write)
            .await?
            .query(sql, values)
            .await
    }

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
        User::first(&rows.map_err(update_error)?)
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

/// An update changes no id, so a duplicate is an address that another user has.
fn update_error(error: Error) -> Error {
    if is_duplicate(&error) {
        Error::of(&USER_ALREADY_EXISTS)
    } else {
        error
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::user::{UserFields, UserRules, UserStore};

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
        let store = UserStore::open(&url, UserRules::default()).await.unwrap();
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
        let error = UserStore::open(&url, UserRules::default())
            .await
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains("another program"), "{error}");
    }

    #[tokio::test]
    async fn a_user_is_not_acknowledged_if_the_commit_fails() {
        let store = UserStore::open("sqlite::memory:", UserRules::default())
            .await
            .unwrap();
        let prepared = store.database().execute(FAIL_COMMITS, values![]).await;
        prepared.unwrap();
        let fields = UserFields {
            name: Some("Alice".to_owned()),
            email: Some("alice@example.com".to_owned()),
            age: None,
        };
        assert_eq!(store.create(fields, None).await.unwrap_err().code(), 500);
    }
}
