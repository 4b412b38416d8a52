//! [`FromRow`]: rows as structs.

use catena_middleware::error::{Error, Result};
use serde::de::DeserializeOwned;

use crate::{Message, Row};

/// A struct with one field for each column of a query. [`row!`](crate::row) implements it.
pub trait FromRow: Sized {
    /// The columns, separated by commas.
    const COLUMNS: &'static str;

    /// Reads a row that has these columns.
    fn from_row(row: &Row) -> Result<Self>;

    /// The query for these columns. `rest` begins with `FROM`.
    fn select(rest: &str) -> String {
        ["SELECT ", Self::COLUMNS, " ", rest].concat()
    }

    /// Reads the first row, if there is one.
    fn first(rows: &[Row]) -> Result<Option<Self>> {
        rows.first().map(Self::from_row).transpose()
    }

    /// Reads all rows.
    fn all(rows: &[Row]) -> Result<Vec<Self>> {
        rows.iter().map(Self::from_row).collect()
    }
}

/// The type of a field in a [`FromRow`].
pub trait Column: Sized {
    /// Reads the column at an index.
    fn read(row: &Row, index: usize) -> Result<Self>;
}

/// A column whose text is JSON.
pub struct Json<T>(pub T);

impl<T: DeserializeOwned> Column for Json<T> {
    fn read(row: &Row, index: usize) -> Result<Self> {
        row.json(index).map(Self)
    }
}

impl<T: Column> Column for Option<T> {
    fn read(row: &Row, index: usize) -> Result<Self> {
        (!row.is_null(index)?)
            .then(|| T::read(row, index))
            .transpose()
    }
}

macro_rules! columns {
    (|$row:ident, $index:ident| $($type:ty => $read:expr,)*) => {$(
        impl Column for $type {
            fn read($row: &Row, $index: usize) -> Result<Self> {
                $read
            }
        }
    )*};
}

columns! { |row, index|
    i64 => row.integer(index),
    i32 => row.integer(index)?.try_into().map_err(Error::internal),
    bool => Ok(row.integer(index)? != 0),
    String => row.text(index),
    Vec<u8> => row.bytes(index),
    Message => Message::decode(&row.bytes(index)?),
}

/// Declares a struct that implements [`FromRow`]. A field reads the column of its name, or the
/// expression after it: `count: i64 = "COUNT(*)"`.
#[doc(hidden)]
#[macro_export]
macro_rules! row {
    (@column $field:ident) => { stringify!($field) };
    (@column $field:ident $sql:literal) => { $sql };
    ($(#[$meta:meta])* $vis:vis struct $name:ident {
        $($(#[$doc:meta])* $field_vis:vis $field:ident: $type:ty $(= $sql:literal)?),+ $(,)?
    }) => {
        $(#[$meta])* $vis struct $name { $($(#[$doc])* $field_vis $field: $type),+ }

        impl $crate::FromRow for $name {
            const COLUMNS: &'static str =
                concat!($(", ", $crate::row!(@column $field $($sql)?)),+).split_at(2).1;

            fn from_row(row: &$crate::Row) -> ::catena_middleware::Result<Self> {
                let [$($field),+] = ::std::array::from_fn(|index| index);
                Ok(Self { $($field: $crate::Column::read(row, $field)?),+ })
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Database, Tables};

    row! { struct Item { name: String, is_new: bool = "2 > 1", age: Option<i32> } }

    #[tokio::test]
    async fn fields_read_their_columns() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("a.db").display());
        let database = Database::connect(&url, &Tables::new("a", &[]))
            .await
            .unwrap();
        let select = Item::select("FROM (SELECT NULL AS age, 'tea' AS name)");
        let rows = database.query(&select, Vec::new()).await.unwrap();
        let item = Item::from_row(&rows[0]).unwrap();
        assert_eq!((&*item.name, item.is_new, item.age), ("tea", true, None));
    }
}
