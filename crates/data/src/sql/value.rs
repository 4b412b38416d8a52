//! [`Value`]: a parameter of a statement.

/// A parameter of a statement. `None` is `NULL`, which has a type in PostgreSQL.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Value {
    /// For a column of the type `BIGINT`.
    Integer(Option<i64>),
    /// For `DOUBLE PRECISION`.
    Real(Option<f64>),
    /// For `{key}` and `{text}`.
    Text(Option<String>),
    /// For `{bytes}`.
    Bytes(Option<Vec<u8>>),
}

impl Value {
    /// The size in bytes.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Text(Some(text)) => text.len(),
            Self::Bytes(Some(bytes)) => bytes.len(),
            _ => size_of::<i64>(),
        }
    }
}

macro_rules! convert {
    ($($from:ty => $variant:ident),*) => {$(
        impl From<$from> for Value {
            fn from(value: $from) -> Self {
                Self::$variant(Some(value.into()))
            }
        }

        impl From<Option<$from>> for Value {
            fn from(value: Option<$from>) -> Self {
                Self::$variant(value.map(Into::into))
            }
        }
    )*};
}

convert!(
    i64 => Integer, i32 => Integer, u32 => Integer, bool => Integer, f64 => Real,
    String => Text, &String => Text, &str => Text, Vec<u8> => Bytes, &[u8] => Bytes
);

/// The parameters of a statement: `values![id, &name]`.
#[macro_export]
macro_rules! values {
    ($($value:expr),* $(,)?) => {
        vec![$($crate::Value::from($value)),*]
    };
}
