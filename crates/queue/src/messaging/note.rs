//! [`Note`]: a small value that the instances of a service keep in its database.

use std::marker::PhantomData;

use catena_data::{Database, Tables, values};
use catena_middleware::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};

pub(super) const TABLES: Tables = Tables::new(
    "catena-queue-notes",
    &["CREATE TABLE catena_queue_notes (name {key} NOT NULL PRIMARY KEY, note {text} NOT NULL)"],
);

pub(crate) struct Note<T> {
    database: Database,
    /// `SERVICE/NAME`, because services may share a database.
    name: String,
    value: PhantomData<T>,
}

impl<T: Serialize + DeserializeOwned> Note<T> {
    pub(crate) fn new(database: &Database, name: &str) -> Self {
        Self {
            database: database.clone(),
            name: format!("{}/{name}", database.owner()),
            value: PhantomData,
        }
    }

    pub(crate) async fn read(&self) -> Result<Option<T>> {
        let read = "SELECT note FROM catena_queue_notes WHERE name = ?";
        let rows = self.database.query(read, values![&self.name]).await?;
        rows.first().map(|row| row.json(0)).transpose()
    }

    /// Writes the value, unless there is one.
    pub(crate) async fn create(&self, value: &T) -> Result<()> {
        let create = "INSERT INTO catena_queue_notes (name, note) VALUES (?, ?)";
        let values = values![&self.name, json(value)?];
        self.database.insert_new(create, values).await.map(drop)
    }

    pub(crate) async fn write(&self, value: &T) -> Result<()> {
        let update = "UPDATE catena_queue_notes SET note = ? WHERE name = ?";
        let values = values![json(value)?, &self.name];
        match self.database.execute(update, values).await? {
            0 => self.create(value).await,
            _ => Ok(()),
        }
    }
}

fn json(value: &impl Serialize) -> Result<String> {
    serde_json::to_string(value).map_err(Error::internal)
}
