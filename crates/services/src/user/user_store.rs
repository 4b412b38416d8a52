//! [`UserStore`]: users in a database, and the rules for them. All interfaces of the service use
//! it.

use std::{sync::Arc, time::Duration};

use catena_app::audit::note_change;
use catena_client::cadence;
use catena_data::{Admission, Database, OpenError, row};
use catena_middleware::{
    error::{Error, Result},
    validate::{Checker, fields},
};

use super::{
    USER_NOT_FOUND, cursor,
    high_water_mark::HighWaterMark,
    id_counter::IdCounter,
    kv_table::KvTable,
    queries,
    sql_table::{SqlTable, TABLES},
    table::{Changes, ValidatedUser},
};

/// The default number of users on a page.
const LIST_DEFAULT: i64 = 20;

/// The interval at which the store learns of ids that no sign-up has recorded.
const PROTECTION_INTERVAL: Duration = Duration::from_secs(5);

row! {
    /// A user.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct User {
        /// The id: positive, and never reused.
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

/// The users in a database. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct UserStore {
    database: Database,
    admission: Admission,
    age_min: u8,
    /// For users in the store.
    ids: Arc<IdCounter>,
    /// For users in an SQL database, if there is a store too.
    mark: Option<Arc<HighWaterMark>>,
}

/// Calls a method of the table that the database has, if this instance may serve.
macro_rules! call_table {
    ($users:ident.$method:ident($($argument:expr),*), $statement:ident) => {{
        $users.admission.admit().await?;
        let trace = $users.database.trace(queries::$statement);
        let result = match $users.database.store() {
            Some(store) => {
                let table = KvTable { store, ids: &$users.ids };
                store.limited(table.$method($($argument),*)).await
            }
            None => $users.sql_table().$method($($argument),*).await,
        };
        trace.finish(&result);
        result
    }};
}

impl UserStore {
    /// Opens the database and migrates its schema. `age_min` is the lowest age that is accepted, if
    /// a user has an age.
    pub async fn open(url: &str, age_min: u8) -> Result<Self, OpenError> {
        let database = Database::open(url, &TABLES).await?;
        let users = Self::new(database, Admission::always(), age_min);
        if users.database.store().is_none() {
            users.sql_table().check_owner().await?;
        }
        Ok(users)
    }

    pub(super) fn new(database: Database, admission: Admission, age_min: u8) -> Self {
        Self {
            database,
            admission,
            age_min,
            ids: Arc::default(),
            mark: None,
        }
    }

    pub(super) fn with_mark(mut self, mark: Option<HighWaterMark>) -> Self {
        self.mark = mark.map(Arc::new);
        self
    }

    pub(super) fn mark(&self) -> Option<&HighWaterMark> {
        self.mark.as_deref()
    }

    fn sql_table(&self) -> SqlTable<'_> {
        SqlTable {
            database: &self.database,
            mark: self.mark(),
        }
    }

    /// The database.
    pub fn database(&self) -> &Database {
        &self.database
    }

    pub(super) fn admission(&self) -> &Admission {
        &self.admission
    }

    /// Makes a later loss of users noticeable, even if nobody signs up until then. For an SQL database,
    /// it runs until it is dropped.
    pub(super) async fn protect_ids(self) {
        if let Some(store) = self.database.store() {
            // The health check reports a store that does not answer.
            while store.limited(self.ids.mark_existing(store)).await.is_err() {
                cadence::pause(PROTECTION_INTERVAL).await;
            }
        }
        if let Some(mark) = &self.mark {
            mark.prefetch().await;
            loop {
                mark.catch_up().await;
                cadence::pause(PROTECTION_INTERVAL).await;
            }
        }
    }

    /// Creates a user.
    pub async fn create(&self, input: UserFields) -> Result<User> {
        let user = self.check(input)?;
        call_table!(self.insert(user), CREATE)
    }

    /// Returns a user.
    pub async fn get(&self, id: i64) -> Result<User> {
        call_table!(self.get(id), GET)?.ok_or_else(not_found)
    }

    /// Returns a page of users, sorted by id, and the cursor of the next page. The cursor is empty
    /// if this is the last page.
    pub async fn list(&self, limit: Option<i64>, cursor: &str) -> Result<(Vec<User>, String)> {
        let mut checker = Checker::new();
        checker.integer(&fields::LIMIT, limit);
        checker.finish()?;
        let (after, limit) = (cursor::read(cursor)?, limit.unwrap_or(LIST_DEFAULT));
        // One user more than requested shows whether there is another page.
        let mut users = call_table!(self.list(after, limit + 1), LIST)?;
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
        call_table!(self.update(id, user.into()), UPDATE)?.ok_or_else(not_found)
    }

    /// Changes some fields of a user.
    pub async fn patch(&self, id: i64, patch: UserPatch) -> Result<User> {
        note_change("users-update", &id.to_string());
        let changes = self.check_patch(patch)?;
        call_table!(self.update(id, changes), UPDATE)?.ok_or_else(not_found)
    }

    /// Deletes a user. The id is not reused.
    pub async fn delete(&self, id: i64) -> Result<()> {
        note_change("users-delete", &id.to_string());
        let has_existed = call_table!(self.delete(id), DELETE)?;
        has_existed.then_some(()).ok_or_else(not_found)
    }

    fn check(&self, input: UserFields) -> Result<ValidatedUser> {
        let mut checker = Checker::new();
        checker.text(&fields::NAME, input.name.as_deref());
        check_email(&mut checker, input.email.as_deref());
        checker.integer(&fields::age(self.age_min), input.age);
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
        checker.integer(&fields::age(self.age_min), age);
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
