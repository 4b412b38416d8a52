//! [`SqlTable`]: users in SQLite, MySQL, MariaDB or PostgreSQL.
//!
//! Writes use `fetch_all`, which waits for the commit: see [`catena_data`].

#[cfg(feature = "database-servers")]
use catena_data::Connection;
use catena_data::{Access, Database, Schema, database_error, run_statement};
use catena_middleware::error::{Error, Result};
#[cfg(feature = "database-servers")]
use sqlx::Connection as _;
use sqlx::{FromRow, Row};

use super::{
    USER_ALREADY_EXISTS, User, queries,
    table::{Changes, ValidatedUser, email_key},
};

pub(super) const SCHEMA: Schema = Schema {
    sqlite: &[(
        "users",
        include_str!("../../migrations/user/sqlite/1_users.sql"),
    )],
    mysql: &[(
        "users",
        include_str!("../../migrations/user/mysql/1_users.sql"),
    )],
    postgres: &[(
        "users",
        include_str!("../../migrations/user/postgres/1_users.sql"),
    )],
};

/// The table `users` of a database.
pub(super) struct SqlTable<'a>(pub(super) &'a Database);

impl SqlTable<'_> {
    pub(super) async fn insert(&self, user: ValidatedUser) -> Result<User> {
        let mut connection = self.0.acquire(Access::Write).await?;
        macro_rules! bound {
            ($query:expr) => {
                $query
                    .bind(&user.name)
                    .bind(&user.email)
                    .bind(email_key(&user.email))
                    .bind(user.age)
            };
        }
        #[cfg(feature = "database-servers")]
        if let Connection::MySql(connection) = &mut connection {
            let query = bound!(sqlx::query(queries::CREATE.positional));
            let done = query
                .execute(&mut **connection)
                .await
                .map_err(write_error)?;
            return Ok(User {
                id: done.last_insert_id().try_into().map_err(Error::internal)?,
                name: user.name,
                email: user.email,
                age: user.age,
            });
        }
        let created = run_statement!(&mut connection, queries::CREATE, |sql, executor| {
            bound!(sqlx::query_as::<_, User>(sql)).fetch_all(executor)
        });
        let created = created.map_err(write_error)?.pop();
        created.ok_or_else(|| Error::internal("INSERT has returned no row"))
    }

    pub(super) async fn get(&self, id: i64) -> Result<Option<User>> {
        let mut connection = self.0.acquire(Access::Read).await?;
        let found = run_statement!(&mut connection, queries::GET, |sql, executor| {
            sqlx::query_as::<_, User>(sql)
                .bind(id)
                .fetch_optional(executor)
        });
        found.map_err(database_error)
    }

    pub(super) async fn list(&self, after: i64, limit: i64) -> Result<Vec<User>> {
        let mut connection = self.0.acquire(Access::Read).await?;
        let found = run_statement!(&mut connection, queries::LIST, |sql, executor| {
            sqlx::query_as::<_, User>(sql)
                .bind(after)
                .bind(limit)
                .fetch_all(executor)
        });
        found.map_err(database_error)
    }

    pub(super) async fn update(&self, id: i64, changes: Changes) -> Result<Option<User>> {
        let (age, clears) = (changes.age.flatten(), changes.age == Some(None));
        let key = changes.email.as_deref().map(email_key);
        let mut connection = self.0.acquire(Access::Write).await?;
        macro_rules! bound {
            ($query:expr) => {
                $query
                    .bind(&changes.name)
                    .bind(&changes.email)
                    .bind(&key)
                    .bind(clears)
                    .bind(age)
                    .bind(id)
            };
        }
        let updated = match &mut connection {
            #[cfg(feature = "database-servers")]
            Connection::MySql(connection) => {
                let mut transaction = connection.begin().await.map_err(database_error)?;
                let query = bound!(sqlx::query(queries::UPDATE.positional));
                query
                    .execute(&mut *transaction)
                    .await
                    .map_err(write_error)?;
                let found = sqlx::query_as(queries::GET.positional).bind(id);
                let found = found
                    .fetch_all(&mut *transaction)
                    .await
                    .map_err(database_error)?;
                transaction.commit().await.map(|()| found)
            }
            sqlite_or_postgres => {
                run_statement!(sqlite_or_postgres, queries::UPDATE, |sql, executor| {
                    bound!(sqlx::query_as(sql)).fetch_all(executor)
                })
            }
        };
        Ok(updated.map_err(write_error)?.pop())
    }

    /// Returns whether the user existed.
    pub(super) async fn delete(&self, id: i64) -> Result<bool> {
        let mut connection = self.0.acquire(Access::Write).await?;
        let deleted = run_statement!(&mut connection, queries::DELETE, |sql, executor| async {
            let done = sqlx::query(sql).bind(id).execute(executor).await?;
            Ok::<_, sqlx::Error>(done.rows_affected())
        });
        Ok(deleted.map_err(database_error)? > 0)
    }
}

impl<'r, R: Row> FromRow<'r, R> for User
where
    (i64, String, String, Option<i32>): FromRow<'r, R>,
{
    fn from_row(row: &'r R) -> sqlx::Result<Self> {
        let (id, name, email, age) = FromRow::from_row(row)?;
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
fn write_error(error: sqlx::Error) -> Error {
    let is_duplicate = error
        .as_database_error()
        .is_some_and(|error| error.is_unique_violation());
    if is_duplicate {
        Error::of(&USER_ALREADY_EXISTS)
    } else {
        database_error(error)
    }
}

#[cfg(test)]
mod tests {
    use catena_data::Statement;

    use super::*;
    use crate::user::{UserFields, UserStore};

    /// Each insert of a user then violates a deferred constraint, so its commit fails.
    const FAIL_COMMITS: Statement = Statement {
        numbered: "CREATE TABLE parents (id INTEGER PRIMARY KEY);
            CREATE TABLE children (
                parent INTEGER REFERENCES parents (id) DEFERRABLE INITIALLY DEFERRED
            );
            CREATE TRIGGER add_orphan AFTER INSERT ON users
                BEGIN INSERT INTO children VALUES (1); END;",
        positional: "",
    };

    #[tokio::test]
    async fn a_user_is_not_acknowledged_if_the_commit_fails() {
        let store = UserStore::open("sqlite::memory:", 0).await.unwrap();
        let mut connection = store.database().acquire(Access::Write).await.unwrap();
        let prepared = run_statement!(&mut connection, FAIL_COMMITS, |sql, executor| async {
            sqlx::raw_sql(sql).execute(executor).await.map(drop)
        });
        prepared.unwrap();
        drop(connection);
        let fields = UserFields {
            name: Some("Alice".to_owned()),
            email: Some("alice@example.com".to_owned()),
            age: None,
        };
        assert_eq!(store.create(fields).await.unwrap_err().code(), 500);
    }
}
