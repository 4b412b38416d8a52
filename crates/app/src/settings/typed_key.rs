//! [`TypedKey`]: a setting that is read through its definition, so that no name can be misspelt.

use std::{path::PathBuf, time::Duration};

use catena_middleware::observe::AccessFormat;

use super::Key;

/// A [`Key`] whose values are read as `T`. [`Key::typed`] creates it.
#[derive(Debug)]
pub struct TypedKey<T> {
    /// The definition, for the list of a service's settings.
    pub key: Key,
    from_text: fn(&str) -> Option<T>,
}

impl Key {
    /// Gives the setting a type, which must hold every value that its parser accepts.
    pub const fn typed<T: SettingValue>(self) -> TypedKey<T> {
        TypedKey {
            key: self,
            from_text: T::from_text,
        }
    }
}

impl<T: SettingValue> TypedKey<T> {
    /// Converts a value that was checked.
    pub(crate) fn read(&self, text: &str) -> T {
        let value = (self.from_text)(text);
        debug_assert!(value.is_some(), "{} has another type", self.key.name);
        value.unwrap_or_default()
    }
}

/// The type of a setting. An `Option` is `None` if the value is empty. The items of a `Vec` are
/// separated by commas.
pub trait SettingValue: Default {
    /// Converts a value in its usual spelling.
    fn from_text(text: &str) -> Option<Self>;
}

impl SettingValue for Duration {
    fn from_text(text: &str) -> Option<Self> {
        catena_text::duration(text).ok()
    }
}

impl<T: SettingValue> SettingValue for Option<T> {
    fn from_text(text: &str) -> Option<Self> {
        match text {
            "" => Some(None),
            text => T::from_text(text).map(Some),
        }
    }
}

impl<T: SettingValue> SettingValue for Vec<T> {
    fn from_text(text: &str) -> Option<Self> {
        catena_text::list(text).map(T::from_text).collect()
    }
}

impl SettingValue for AccessFormat {
    fn from_text(text: &str) -> Option<Self> {
        match text {
            "combined" => Some(Self::Combined),
            _ => Some(Self::Json),
        }
    }
}

macro_rules! from_str {
    ($($type:ty),*) => {$(
        impl SettingValue for $type {
            fn from_text(text: &str) -> Option<Self> {
                text.parse().ok()
            }
        }
    )*};
}

from_str!(String, PathBuf, bool, u8, u16, u32, u64, usize, i32, i64);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn optional_value_is_none_if_it_is_empty() {
        const PAUSE: TypedKey<Option<Duration>> = Key::duration("pause", "", "").typed();
        assert_eq!(PAUSE.read("2m"), Some(Duration::from_secs(120)));
        assert_eq!(PAUSE.read(""), None);
    }
}
