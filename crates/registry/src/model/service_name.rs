//! Service names, and the rules for all names.

use std::{fmt, str::FromStr, sync::Arc};

use catena_config::{NAME_BYTES_MAX, is_valid_name};

use crate::{Error, Result};

/// What [`Error::BadName`] calls a name that [`ServiceName::lenient`] refuses.
pub(crate) const LENIENT: &str = "called service";

/// The name of a service: `[a-z0-9]([-a-z0-9._]{0,126}[a-z0-9])?`. Services that other frameworks
/// have registered can have [further names](Self::lenient).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceName(Arc<str>);

impl ServiceName {
    /// Parses a name.
    pub fn new(name: &str) -> Result<Self> {
        check("service", name)?;
        Ok(Self(name.into()))
    }

    /// Parses the name of a service that any framework may have registered, such as `Order.Rpc` or
    /// `shop/order`. Letter case matters, as it does in the store. The service can be listed and
    /// called, but an instance can only be registered under a name that [`new`](Self::new) accepts.
    pub fn lenient(name: &str) -> Result<Self> {
        // Jupiter's names have colons. `shop:80` is an address in the wrong place.
        let has_port = name
            .rsplit_once(':')
            .is_some_and(|(_, end)| end.starts_with(|c: char| c.is_ascii_digit()));
        let is_valid = name.len() <= NAME_BYTES_MAX
            && !has_port
            && name.ends_with(char::is_alphanumeric)
            && !name.contains("//")
            && name
                .chars()
                .all(|c| c.is_alphanumeric() || "-._/:".contains(c));
        match is_valid {
            true => Ok(Self(name.into())),
            false => Err(bad_name(LENIENT, name)),
        }
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for ServiceName {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        Self::new(name)
    }
}

impl fmt::Display for ServiceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for ServiceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

/// Checks the name of a service, an instance or a namespace. `what` says which it is, for the
/// error.
pub(crate) fn check(what: &'static str, name: &str) -> Result<()> {
    match is_valid_name(name) {
        true => Ok(()),
        false => Err(bad_name(what, name)),
    }
}

fn bad_name(what: &'static str, name: &str) -> Error {
    Error::BadName {
        what,
        // The rejected name may be very long. This much shows what is wrong with it.
        name: name.chars().take(NAME_BYTES_MAX + 1).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_and_invalid_names() {
        let longest = "a".repeat(128);
        for good in ["a", "7", "user", "user.rpc", "a-b_c.d", longest.as_str()] {
            assert!(ServiceName::new(good).is_ok(), "{good}");
        }
        let too_long = "a".repeat(129);
        for bad in [
            "", "-a", "a-", ".", "User", "a/b", "a b", "ä", "a\0", "..", "user/", &too_long,
        ] {
            let error = ServiceName::new(bad).unwrap_err();
            assert_eq!(error.reason(), "BAD_NAME", "{bad}");
        }
    }

    #[test]
    fn names_of_other_frameworks_have_capitals_and_slashes() {
        for good in ["user", "Order.Rpc", "shop/order", "/dev/order.rpc", "订单"] {
            assert_eq!(ServiceName::lenient(good).unwrap().as_str(), good);
        }

        for bad in [
            "",
            "/",
            "shop/",
            "a b",
            "a\u{1b}b",
            "http://shop",
            "shop:80",
        ] {
            let error = ServiceName::lenient(bad).unwrap_err().to_string();
            assert!(error.contains("'/'"), "{error}");
        }
    }
}
