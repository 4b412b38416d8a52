//! Conditions that an instance must meet to take a call.

use std::collections::BTreeMap;

use crate::{Instance, Scheme, Status};

/// Why an instance takes no calls at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    /// Disabled by an operator.
    Disabled,
    /// Reported as starting, draining or down.
    NotUp,
    /// No endpoint has a supported scheme.
    NoEndpoint,
    /// Only endpoints that require TLS, which the caller does not support.
    OnlyTls,
}

impl Exclusion {
    /// Why `instance` takes no calls from a caller that supports `schemes`. `None` if it takes
    /// them.
    pub fn of(instance: &Instance, schemes: &[Scheme]) -> Option<Self> {
        if !instance.enabled {
            Some(Self::Disabled)
        } else if instance.status != Status::Up {
            Some(Self::NotUp)
        } else if instance.endpoint(schemes).is_some() {
            None
        } else {
            let schemes: Vec<_> = schemes.iter().map(|scheme| scheme.secure()).collect();
            let secure = instance.endpoint(&schemes);
            Some(secure.map_or(Self::NoEndpoint, |_| Self::OnlyTls))
        }
    }
}

/// Which instances a call may go to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Selector {
    /// The required version.
    pub version: Option<String>,
    /// Required metadata. The instance may have more.
    pub labels: BTreeMap<String, String>,
    /// The fallback if no instance matches. See [`with_fallback`](Self::with_fallback).
    pub otherwise: Fallback,
}

/// What to do with a call if no instance matches its selector.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Fallback {
    /// Fail the call.
    #[default]
    Fail,
    /// Use any instance.
    Any,
}

impl Selector {
    /// Sets what to do with a call if no instance matches.
    #[must_use]
    pub fn with_fallback(mut self, fallback: Fallback) -> Self {
        self.otherwise = fallback;
        self
    }

    /// Whether the selector matches all instances.
    pub fn is_empty(&self) -> bool {
        self.version.is_none() && self.labels.is_empty()
    }

    /// Whether `instance` matches.
    pub fn matches(&self, instance: &Instance) -> bool {
        let version = self.version.as_ref();
        version.is_none_or(|version| *version == instance.version)
            && has_labels(instance, &self.labels)
    }
}

/// The instances that match a selector, and none of some other selectors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Selection {
    pub(crate) selector: Selector,
    pub(crate) excluded: Vec<Selector>,
}

impl Selection {
    /// Whether all instances are selected.
    pub(in crate::balance) fn is_empty(&self) -> bool {
        self.selector.is_empty() && self.excluded.is_empty()
    }

    pub(in crate::balance) fn matches(&self, instance: &Instance) -> bool {
        let mut excluded = self.excluded.iter();
        self.selector.matches(instance) && !excluded.any(|other| other.matches(instance))
    }
}

impl From<Selector> for Selection {
    fn from(selector: Selector) -> Self {
        Self {
            selector,
            excluded: Vec::new(),
        }
    }
}

/// Whether the metadata of `instance` contains all of `labels`.
pub(in crate::balance) fn has_labels(
    instance: &Instance,
    labels: &BTreeMap<String, String>,
) -> bool {
    let mut labels = labels.iter();
    labels.all(|(name, value)| instance.metadata.get(name) == Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balance::tests::instance;

    #[test]
    fn exclusion_names_the_first_reason() {
        let good = instance("a");
        let exclusion = |change: fn(&mut Instance)| {
            let mut instance = good.clone();
            change(&mut instance);
            Exclusion::of(&instance, &[Scheme::Grpc])
        };
        assert_eq!(exclusion(|_| {}), None);
        assert_eq!(exclusion(|i| i.enabled = false), Some(Exclusion::Disabled));
        assert_eq!(
            exclusion(|i| i.status = Status::Draining),
            Some(Exclusion::NotUp)
        );

        assert_eq!(
            exclusion(|i| i.endpoints[0].scheme = Scheme::Http),
            Some(Exclusion::NoEndpoint)
        );
        assert_eq!(
            exclusion(|i| i.endpoints[0].scheme = Scheme::Grpcs),
            Some(Exclusion::OnlyTls)
        );
    }

    #[test]
    fn selector_asks_for_version_and_labels() {
        let mut instance = instance("a");
        instance.version = "2".to_owned();
        instance
            .metadata
            .insert("canary".to_owned(), "1".to_owned());
        let mut selector = Selector::default();
        assert!(selector.is_empty() && selector.matches(&instance));
        selector.version = Some("2".to_owned());
        selector.labels.insert("canary".to_owned(), "1".to_owned());
        assert!(!selector.is_empty() && selector.matches(&instance));
        selector.labels.insert("other".to_owned(), "1".to_owned());
        assert!(!selector.matches(&instance));
    }
}
