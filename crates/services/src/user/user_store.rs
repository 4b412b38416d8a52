//! [`UserStore`]: users in a database, and the rules for them. All interfaces of the service use
//! it.

use catena_app::audit::note_change;
use catena_data::{Admission, Database, OpenError, row};
use catena_middleware::{
    error::{Error, Result},
    validate::{Checker, fields},
};

use super::{
    USER_NOT_FOUND, UserIds, cursor,
    kv_table::KvTable,
    queries, sign_up,
    sql_table::{SqlTable, TABLES},
    table::{Changes, IdempotencyKey, SignUp, ValidatedUser},
};

/// The default number of users on a page.
const LIST_DEFAULT: i64 = 20;

row! {
    /// A user.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct User {
        /// The id, which is positive.
        pub id: i64,
        /// The name.
        pub name: String,
        /// The email address, in its original case. Empty if the user has none.
        pub email: String,
        /// The age, if known. 0 is a valid age.
        pub age: Option<i32>,
    }
}

/// The fields of a new or replaced user, before validation. `None` is a missing field.
#[derive(Clone, Debug, Default)]
pub struct UserFields {
    /// The name.
    pub name: Option<String>,
    /// The email address. If it is missing or empty, the user has none.
    pub email: Option<String>,
    /// The age.
    pub age: Option<i64>,
}

/// Changes to a user. Fields that are `None` stay as they are.
#[derive(Clone, Debug, Default)]
pub struct UserPatch {
    /// The name.
    pub name: Option<String>,
    /// The email address. An empty text removes it.
    pub email: Option<String>,
    /// The age. `Some(None)` removes it.
    pub age: Option<Option<i64>>,
}

/// The settings for new and changed users.
#[derive(Clone, Copy, Debug, Default)]
pub struct UserRules {
    /// The lowest age that is accepted, if a user has an age.
    pub age_min: u8,
    /// Where new ids come from.
    pub ids: UserIds,
}

/// The users in a database. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct UserStore {
    database: Database,
    admission: Admission,
    rules: UserRules,
}

/// Runs an operation on the table that the database has, if this instance may serve.
macro_rules! with_table {
    ($users:ident, $statement:ident, |$table:ident| $operation:expr) => {{
        $users.admission.admit().await?;
        let trace = $users.database.trace(queries::$statement);
        let result = match $users.database.store() {
            Some(store) => {
                let $table = KvTable { store };
                store.limited($operation).await
            }
            None => {
                let $table = $users.sql_table();
                $operation.await
            }
        };
        trace.finish(&result);
        result
    }};
}

impl UserStore {
    /// Opens the database and migrates its schema.
    pub async fn open(url: &str, rules: UserRules) -> Result<Self, OpenError> {
        let database = Database::open(url, &TABLES).await?;
        let users = Self::new(database, Admission::always(), rules);
        if users.database.store().is_none() {
            users.sql_table().check_owner().await?;
        }
        Ok(users)
    }

    pub(super) fn new(database: Database, admission: Admission, rules: UserRules) -> Self {
        Self {
            database,
            admission,
            rules,
        }
    }

    fn sql_table(&self) -> SqlTable<'_> {
        SqlTable {
            database: &self.database,
        }
    }

    /// The database.
    pub fn database(&self) -> &Database {
        &self.database
    }

    pub(super) fn admission(&self) -> &Admission {
        &self.admission
    }

    /// Creates a user. A retry with the same idempotency key gets the same result, and creates none.
    pub async fn create(
        &self,
        input: UserFields,
        idempotency_key: Option<IdempotencyKey<'_>>,
    ) -> Result<User> {
        let request = SignUp::new(self.check(input)?, idempotency_key);
        with_table!(self, CREATE, |table| sign_up::create(
            &table,
            &request,
            self.rules.ids
        ))
    }

    /// Returns a user.
    pub async fn get(&self, id: i64) -> Result<User> {
        with_table!(self, GET, |table| table.get(id))?.ok_or_else(not_found)
    }

    /// Returns a page of users, sorted by id, and the cursor of the next page. The cursor is empty
    /// if this is the last page.
    pub async fn list(&self, limit: Option<i64>, cursor: &str) -> Result<(Vec<User>, String)> {
        let mut checker = Checker::new();
        checker.integer(&fields::LIMIT, limit);
        checker.finish()?;
        let (after, limit) = (cursor::read(cursor)?, limit.unwrap_or(LIST_DEFAULT));
        // One user more than requested shows whether there is another page.
        let mut users = with_table!(self, LIST, |table| table.list(after, limit + 1))?;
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
        note_change("users-update", &id.to_string());
        let user = self.check(input)?;
        with_table!(self, UPDATE, |table| table.update(id, user.into()))?.ok_or_else(not_found)
    }

    /// Changes some fields of a user.
    pub async fn patch(&self, id: i64, patch: UserPatch) -> Result<User> {
        note_change("users-update", &id.to_string());
        let changes = self.check_patch(patch)?;
        with_table!(self, UPDATE, |table| table.update(id, changes))?.ok_or_else(not_found)
    }

    /// Deletes a user.
    pub async fn delete(&self, id: i64) -> Result<()> {
        note_change("users-delete", &id.to_string());
        let has_existed = with_table!(self, DELETE, |table| table.delete(id))?;
        has_existed.then_some(()).ok_or_else(not_found)
    }

    fn check(&self, input: UserFields) -> Result<ValidatedUser> {
        let mut checker = Checker::new();
        checker.text(&fields::NAME, input.name.as_deref());
        check_email(&mut checker, input.email.as_deref());
        checker.integer(&fields::age(self.rules.age_min), input.age);
        checker.finish()?;
        Ok(ValidatedUser {
            name: input.name.unwrap_or_default(),
            email: input.email.unwrap_or_default(),
            age: age_to_i32(input.age)?,
        })
    }

    fn check_patch(&self, patch: UserPatch) -> Result<Changes> {
        let mut checker = Checker::new();
        if patch.name.is_some() {
            checker.text(&fields::NAME, patch.name.as_deref());
        }
        check_email(&mut checker, patch.email.as_deref());

        let age = patch.age.flatten();
        checker.integer(&fields::age(self.rules.age_min), age);
        checker.finish()?;
        Ok(Changes {
            name: patch.name,
            email: patch.email,
            age: patch.age.map(age_to_i32).transpose()?,
        })
    }
}

fn check_email(checker: &mut Checker, email: Option<&str>) {
    if email.is_some_and(|email| !email.is_empty()) {
        checker.text(&fields::EMAIL, email);
    }
}

/// Converts a validated age, which always fits.
fn age_to_i32(age: Option<i64>) -> Result<Option<i32>> {
    age.map(i32::try_from).transpose().map_err(Error::internal)
}

fn not_found() -> Error {
    Error::of(&USER_NOT_FOUND)
}
