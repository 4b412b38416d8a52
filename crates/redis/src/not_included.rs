//! Replaces `client.rs` in builds without the feature `redis`.

use std::{convert::Infallible, time::Duration};

use crate::{RedisUrl, UrlError};

/// Replaces the connection to a Redis server. No value of this type exists.
#[derive(Clone, Debug)]
pub struct Redis(Infallible);

/// A Lua script.
#[derive(Clone, Debug)]
pub struct Script;

impl Script {
    /// Prepares a script for [`Redis::run`].
    pub fn new(_code: &str) -> Self {
        Self
    }
}

impl Redis {
    /// Returns an error that names the feature.
    pub fn connect(_url: &RedisUrl) -> Result<Self, UrlError> {
        Err(UrlError::NotIncluded)
    }

    /// Runs a script.
    pub async fn run(
        &self,
        _script: &Script,
        _keys: &[String],
        _arguments: &[String],
    ) -> Option<Vec<i64>> {
        match self.0 {}
    }

    /// Why the server cannot be used.
    pub async fn problem(&self) -> Option<String> {
        match self.0 {}
    }

    /// Reads a value.
    pub async fn get(&self, _key: &str) -> Option<Vec<u8>> {
        match self.0 {}
    }

    /// Writes a value.
    pub async fn set(&self, _key: &str, _value: &[u8], _ttl: Duration) {
        match self.0 {}
    }
}

pub(crate) fn check(_url: &RedisUrl) -> Result<(), UrlError> {
    Err(UrlError::NotIncluded)
}
