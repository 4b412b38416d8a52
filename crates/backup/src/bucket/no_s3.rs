//! Refuses buckets and encryption in a program without the feature `s3`.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Result, bail};

use super::{Address, NOT_BUILT};

/// Creates a private key, and returns it with its public key.
pub fn generate_identity() -> Result<(String, String)> {
    bail!(NOT_BUILT)
}

pub(super) fn check_recipients(_text: &str) -> Result<()> {
    bail!(NOT_BUILT)
}

pub(super) fn encrypt(_recipients: &str, _from: &Path, _to: &Path) -> Result<()> {
    bail!(NOT_BUILT)
}

pub(crate) fn decrypt(_identity: &Path, _from: &Path, _to: &Path) -> Result<()> {
    bail!(NOT_BUILT)
}

pub(super) enum Client {}

impl Client {
    pub(super) fn new(_address: &Address) -> Result<Self> {
        bail!(NOT_BUILT)
    }

    pub(super) async fn list(&self) -> Result<BTreeMap<String, u64>> {
        match *self {}
    }

    pub(super) async fn upload(&self, _name: &str, _file: &Path) -> Result<()> {
        match *self {}
    }

    pub(super) async fn download(&self, _name: &str, _bytes: u64, _to: &Path) -> Result<()> {
        match *self {}
    }

    pub(super) async fn delete(&self, _name: &str) -> Result<()> {
        match *self {}
    }
}
