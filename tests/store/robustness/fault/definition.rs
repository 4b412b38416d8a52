//! The definition of a fault.

use anyhow::Result;
use futures_util::future::LocalBoxFuture;

use crate::testbed::{Isolation, Testbed};

type Inject = for<'a> fn(&'a mut Testbed) -> LocalBoxFuture<'a, Result<()>>;

/// One fault.
#[derive(Clone, Copy)]
pub(crate) struct Fault {
    /// The name on the command line and in the history.
    pub(crate) name: &'static str,
    /// The isolation that the members need.
    pub(crate) isolation: Isolation,
    /// The smallest cluster for the fault.
    pub(crate) members_min: usize,
    /// Whether the fault is possible only with Catena.
    pub(crate) catena_only: bool,
    /// Whether the fault replaces members, so that their indexes no longer match those of disks and
    /// hosts.
    pub(crate) replaces_members: bool,
    /// Whether acknowledged writes must be lost. This proves that the checker detects it.
    pub(crate) loses_writes: bool,
    /// Whether all members start with the previous release. Such a fault runs only if it is selected by name.
    pub(crate) is_upgrade: bool,
    /// Injects the fault.
    pub(crate) inject: Inject,
}

/// Defines a [`Fault`] by a function.
macro_rules! fault {
    ($name:literal, $isolation:ident, $function:path) => {
        $crate::fault::Fault {
            name: $name,
            isolation: $crate::testbed::Isolation::$isolation,
            members_min: 1,
            catena_only: false,
            replaces_members: false,
            loses_writes: false,
            is_upgrade: false,
            inject: |testbed| Box::pin($function(testbed)),
        }
    };
}
pub(crate) use fault;

impl Fault {
    /// The fault needs a majority besides the affected member.
    pub(super) const fn needs_majority(mut self) -> Self {
        self.members_min = 3;
        self
    }

    /// The fault is possible only with Catena.
    pub(super) const fn catena_only(mut self) -> Self {
        self.catena_only = true;
        self
    }

    /// The fault replaces members.
    pub(super) const fn replaces_members(mut self) -> Self {
        self.replaces_members = true;
        self
    }

    /// The fault loses acknowledged writes.
    pub(super) const fn loses_writes(mut self) -> Self {
        self.loses_writes = true;
        self
    }

    /// The members start with the previous release.
    pub(super) const fn upgrades(mut self) -> Self {
        self.is_upgrade = true;
        self
    }

    /// Whether the fault can be in one plan with `other`, which decides the isolation.
    pub(crate) fn can_follow(&self, other: &Fault) -> bool {
        match self.isolation {
            Isolation::None => other.isolation == Isolation::None || !self.replaces_members,
            Isolation::Disks | Isolation::Hosts => self.isolation == other.isolation,
        }
    }

    /// Whether the fault can be injected into such a cluster.
    pub(crate) fn fits(&self, members: usize, is_catena: bool) -> bool {
        self.members_min <= members && (is_catena || !self.catena_only)
    }
}
