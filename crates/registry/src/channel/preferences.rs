//! [`Preferences`]: the options of load balancing that can change while a channel is in use.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::watch;

use crate::{
    ClientSlot, ServiceSettings,
    balance::{Algorithm, Balancer},
};

/// The options of load balancing that a caller can change while it uses a
/// [`Channel`](super::Channel) or an [`HttpClient`](super::HttpClient). Those that are set take
/// precedence over the [`ChannelOptions`](super::ChannelOptions) and the [`ServiceSettings`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Preferences {
    /// The algorithm.
    pub algorithm: Option<Algorithm>,
    /// Labels that an instance must have to receive any call.
    pub labels: BTreeMap<String, String>,
    /// The zone whose instances take precedence.
    pub zone: Option<String>,
    /// How many instances the caller uses, and the slot that determines which.
    pub subset: Option<(usize, Arc<ClientSlot>)>,
}

/// Passes changes of the preferences on to a balancer.
#[derive(Debug)]
pub(super) struct FollowedPreferences {
    preferences: watch::Receiver<Preferences>,
    /// The number of the slot in the preferences.
    slot: Option<watch::Receiver<Option<u32>>>,
}

impl FollowedPreferences {
    pub(super) fn new(preferences: watch::Receiver<Preferences>, balancer: &mut Balancer) -> Self {
        let mut followed = Self {
            preferences,
            slot: None,
        };
        followed.apply(balancer);
        followed
    }

    /// Applies the preferences if they or the number of their slot have changed.
    pub(super) fn refresh(&mut self, balancer: &mut Balancer) {
        // While the store is unreachable, the slot has no number. The balancer keeps the last one.
        let has_new_number = self
            .slot
            .as_ref()
            .is_some_and(|slot| slot.has_changed().unwrap_or(false) && slot.borrow().is_some());
        if has_new_number || self.preferences.has_changed().unwrap_or(false) {
            self.apply(balancer);
        }
    }

    fn apply(&mut self, balancer: &mut Balancer) {
        let preferences = self.preferences.borrow_and_update().clone();
        self.slot = preferences.subset.as_ref().map(|(_, slot)| slot.number());
        let number = self.slot.as_mut();
        let number = number.and_then(|slot| *slot.borrow_and_update());
        let settings = ServiceSettings {
            lb: preferences.algorithm.map(|it| it.name().to_owned()),
            subset: preferences.subset.map(|(size, _)| size),
            labels: preferences.labels,
            panic_threshold: None,
        };
        balancer.set_overrides(settings, preferences.zone, number.map(u64::from));
    }
}
