//! [`Holes`]: the requests that escape restrictions.

use std::{collections::HashSet, fmt};

use http::Method;

use crate::path::{HostPatterns, PathPattern};

/// The requests with one method for all paths of a pattern.
#[derive(Clone, Debug)]
pub struct Requests<'a> {
    /// Their paths.
    pub path: &'a PathPattern,
    /// A host, a pattern such as `*.example.com`, or the empty host, which no rule names.
    pub host: &'a str,
    /// Their method.
    pub method: Method,
}

/// One of the requests, as in `GET shop.example.com/admin/x`.
impl fmt::Display for Requests<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = HostPatterns::example_of(self.host);
        write!(f, "{} {host}{}", self.method, self.path.example("x"))
    }
}

/// The holes of one version of the settings.
#[derive(Clone, Debug, Default)]
pub struct Holes(Vec<Hole>);

#[derive(Clone, Debug)]
struct Hole {
    key: String,
    message: String,
    cause: String,
    host: String,
    method: Method,
}

impl Holes {
    /// Adds a hole. `key` is the setting to correct. `cause` tells the hole from others with the same host
    /// and method. It has no positions in a list, so that it is the same in the next version.
    pub fn add(&mut self, key: String, cause: String, requests: &Requests<'_>, message: String) {
        self.0.push(Hole {
            key,
            message,
            cause,
            host: requests.host.to_owned(),
            method: requests.method.clone(),
        });
    }

    /// Adds a setting that protects none of its requests.
    pub fn add_setting(&mut self, key: String, cause: String, message: String) {
        self.0.push(Hole {
            key,
            message,
            cause,
            host: String::new(),
            method: Method::GET,
        });
    }

    /// Adds the holes of another list.
    pub fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// The holes that `old` does not have.
    #[must_use]
    pub fn without(mut self, old: &Self) -> Self {
        let old: HashSet<_> = old
            .0
            .iter()
            .map(|hole| (hole.cause.as_str(), hole.host.as_str(), &hole.method))
            .collect();
        self.0.retain(|hole| {
            let is_old = |host| old.contains(&(hole.cause.as_str(), host, &hole.method));
            !is_old(hole.host.as_str()) && !is_old("")
        });
        self
    }

    /// The key of each setting with a hole, and a message with one request that escapes.
    pub fn describe(&self) -> Vec<(String, String)> {
        let mut described = HashSet::new();
        self.0
            .iter()
            .filter(|hole| described.insert(&hole.key))
            .map(|hole| (hole.key.clone(), hole.message.clone()))
            .collect()
    }
}
