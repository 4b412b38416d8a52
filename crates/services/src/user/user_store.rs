//! [`UserStore`]: users in a database, and the rules for them. All interfaces of the service use
//! it.
//!
//! Writes use `fetch_all`, which waits for the commit: see [`catena_data`].

use catena_middleware::{
    error::{Error, Result},
    validate::{Checker, fields},
};
#[cfg(feature = "database-servers")]
use sqlx::Connection as _;
use sqlx::{FromRow, Row};

use super::{USER_ALREADY_EXISTS, USER_NOT_FOUND, cursor, queries};
#[cfg(feature = "database-servers")]
use catena_data::Connection;
use catena_data::{Access, Database, OpenError, Schema, database_error, run_statement};

/// The default number of users on a page.
const LIST_DEFAULT: i64 = 20;

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The id: positive, and never reused.
    pub id: i64,
    /// The name.
    pub name: String,
    /// The email address, in its original case.
    pub email: String,
    /// The age, if known. 0 is a valid age.
    pub age: Option<i32>,
}

/// The fields of a new or replaced user, before validation. `None` is a missing field.
#[derive(Clone, Debug, Default)]
pub struct UserFields {
    /// The name.
    pub name: Option<String>,
    /// The email address.
    pub email: Option<String>,
    /// The age.
    pub age: Option<i64>,
}

/// Changes to a user. Fields that are `None` stay as they are.
#[derive(Clone, Debug, Default)]
pub struct UserPatch {
    /// The name.
    pub name: Option<String>,
    /// The email address.
    pub email: Option<String>,
    /// The age. `Some(None)` removes it.
    pub age: Option<Option<i64>>,
}

/// The users in a database. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct UserStore {
    database: Database,
    age_min: u8,
}

/// The fields of a user after validation.
struct ValidatedUser {
    name: String,
    email: String,
    age: Option<i32>,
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

impl UserStore {
    /// Opens the database and migrates its schema. `age_min` is the lowest age that is accepted, if
    /// a user has an age.
    pub async fn open(url: &str, age_min: u8) -> Result<Self, OpenError> {
        let schema = Schema {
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
        let database = Database::open(url, &schema).await?;
        Ok(Self { database, age_min })
    }

    /// The database.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// Creates a user.
    pub async fn create(&self, input: UserFields) -> Result<User> {
        let user = self.check(input)?;
        let mut connection = self.database.acquire(Access::Write).await?;
        let created = run_statement!(&mut connection, queries::CREATE, |sql, executor| {
            sqlx::query_as::<_, User>(sql)
                .bind(&user.name)
                .bind(&user.email)
                .bind(email_key(&user.email))
                .bind(user.age)
                .fetch_all(executor)
        });
        let created = created.map_err(write_error)?.pop();
        created.ok_or_else(|| Error::internal("INSERT has returned no row"))
    }

    /// Returns a user.
    pub async fn get(&self, id: i64) -> Result<User> {
        let mut connection = self.database.acquire(Access::Read).await?;
        let found = run_statement!(&mut connection, queries::GET, |sql, executor| {
            sqlx::query_as::<_, User>(sql)
                .bind(id)
                .fetch_optional(executor)
        });
        found.map_err(database_error)?.ok_or_else(not_found)
    }

    /// Returns a page of users, sorted by id, and the cursor of the next page. The cursor is empty
    /// if this is the last page.
    pub async fn list(&self, limit: Option<i64>, cursor: &str) -> Result<(Vec<User>, String)> {
        let mut checker = Checker::new();
        checker.integer(&fields::LIMIT, limit);
        checker.finish()?;
        let (after, limit) = (cursor::read(cursor)?, limit.unwrap_or(LIST_DEFAULT));
        let mut connection = self.database.acquire(Access::Read).await?;
        // One user more than requested shows whether there is another page.
        let found = run_statement!(&mut connection, queries::LIST, |sql, executor| {
            sqlx::query_as::<_, User>(sql)
                .bind(after)
                .bind(limit + 1)
                .fetch_all(executor)
        });
        let mut users = found.map_err(database_error)?;
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let more = users.len() > limit;
        users.truncate(limit);
        let next = users
            .last()
            .filter(|_| more)
            .map(|last| cursor::write(last.id));
        Ok((users, next.unwrap_or_default()))
    }

    /// Replaces all fields of a user.
    pub async fn update(&self, id: i64, input: UserFields) -> Result<User> {
        let user = self.check(input)?;
        let mut connection = self.database.acquire(Access::Write).await?;
        macro_rules! bound {
            ($query:expr) => {
                $query
                    .bind(&user.name)
                    .bind(&user.email)
                    .bind(email_key(&user.email))
                    .bind(user.age)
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
        let updated = updated.map_err(write_error)?.pop();
        updated.ok_or_else(not_found)
    }

    /// Changes some fields of a user.
    pub async fn patch(&self, id: i64, patch: UserPatch) -> Result<User> {
        let age = self.check_patch(&patch)?;
        let clears = patch.age == Some(None);
        let key = patch.email.as_deref().map(email_key);
        let mut connection = self.database.acquire(Access::Write).await?;
        macro_rules! bound {
            ($query:expr) => {
                $query
                    .bind(&patch.name)
                    .bind(&patch.email)
                    .bind(&key)
                    .bind(clears)
                    .bind(age)
                    .bind(id)
            };
        }
        let patched = match &mut connection {
            #[cfg(feature = "database-servers")]
            Connection::MySql(connection) => {
                let mut transaction = connection.begin().await.map_err(database_error)?;
                let query = bound!(sqlx::query(queries::PATCH.positional));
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
                run_statement!(sqlite_or_postgres, queries::PATCH, |sql, executor| {
                    bound!(sqlx::query_as(sql)).fetch_all(executor)
                })
            }
        };
        let patched = patched.map_err(write_error)?.pop();
        patched.ok_or_else(not_found)
    }

    /// Deletes a user. The id is not reused.
    pub async fn delete(&self, id: i64) -> Result<()> {
        let mut connection = self.database.acquire(Access::Write).await?;
        let deleted = run_statement!(&mut connection, queries::DELETE, |sql, executor| async {
            let done = sqlx::query(sql).bind(id).execute(executor).await?;
            Ok::<_, sqlx::Error>(done.rows_affected())
        });
        match deleted.map_err(database_error)? {
            0 => Err(not_found()),
            _ => Ok(()),
        }
    }

    fn check(&self, input: UserFields) -> Result<ValidatedUser> {
        let mut checker = Checker::new();
        checker.text(&fields::NAME, input.name.as_deref());
        checker.text(&fields::EMAIL, input.email.as_deref());
        checker.integer(&fields::age(self.age_min), input.age);
        checker.finish()?;
        Ok(ValidatedUser {
            name: input.name.unwrap_or_default(),
            email: input.email.unwrap_or_default(),
            age: age_to_i32(input.age)?,
        })
    }

    fn check_patch(&self, patch: &UserPatch) -> Result<Option<i32>> {
        let mut checker = Checker::new();
        if patch.name.is_some() {
            checker.text(&fields::NAME, patch.name.as_deref());
        }
        if patch.email.is_some() {
            checker.text(&fields::EMAIL, patch.email.as_deref());
        }
        let age = patch.age.flatten();
        checker.integer(&fields::age(self.age_min), age);
        checker.finish()?;
        age_to_i32(age)
    }
}

/// Converts a validated age, which always fits.
fn age_to_i32(age: Option<i64>) -> Result<Option<i32>> {
    age.map(i32::try_from).transpose().map_err(Error::internal)
}

/// The unique key of an email address, which ignores case. Addresses are ASCII.
fn email_key(email: &str) -> String {
    email.to_ascii_lowercase()
}

fn not_found() -> Error {
    Error::of(&USER_NOT_FOUND)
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
    use super::*;
    use catena_data::Statement;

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
        let mut connection = store.database.acquire(Access::Write).await.unwrap();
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
