//! Tells the instances of a built-in service from those of a team's own service with the same name.
//!
//! Teams can use any name that does not begin with `catena-`. The routes of a built-in service then reach only
//! its own instances, and all other calls reach only those of the team.

use std::sync::Arc;

use catena_registry::{Change, Instance, Scheme, Ulid};

/// The label of a built-in service's instances.
pub const LABEL: &str = "catena-built-in";

const GRPC: [Scheme; 2] = [Scheme::Grpc, Scheme::Grpcs];

/// How certain it is that an instance belongs to the built-in service.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    #[default]
    Foreign,
    /// A gRPC server that Catena has registered. It can replace the built-in service.
    Unlabelled,
    BuiltIn,
}

impl Origin {
    fn of(instance: &Instance) -> Self {
        if instance.metadata.contains_key(LABEL) {
            Self::BuiltIn
        } else if instance.epoch != Ulid::NIL && instance.endpoint(&GRPC).is_some() {
            Self::Unlabelled
        } else {
            Self::Foreign
        }
    }
}

pub(crate) fn mark(instance: &mut Instance) {
    if !instance.service.as_str().starts_with("catena-") {
        instance
            .metadata
            .insert(LABEL.to_owned(), "true".to_owned());
    }
}

/// The instances that have the name of a built-in service, and run beside its instances.
pub fn namesakes(instances: &[Arc<Instance>]) -> Vec<&Instance> {
    let all = instances.iter().map(|instance| &**instance);
    let (own, others): (Vec<_>, _) = all.partition(|it| Origin::of(it) == Origin::BuiltIn);
    if own.is_empty() { own } else { others }
}

/// Selects the instances of a built-in service. Until one has appeared, it selects the others, so a
/// program with the same API can replace the service.
#[derive(Default)]
pub(crate) struct Selection {
    /// Keeps calls from moving to the other service while the built-in one is down.
    least: Origin,
}

impl Selection {
    /// Changes only `all`, which is what a channel reads.
    pub(crate) fn apply(&mut self, mut change: Change) -> Change {
        let origins = change.all.iter().map(|instance| Origin::of(instance));
        let best = origins.fold(self.least, Ord::max);
        self.least = best.min(Origin::Unlabelled);
        let selected = change.all.iter().filter(|it| Origin::of(it) == best);
        change.all = selected.cloned().collect();
        change
    }
}

/// Leaves out the instances of a built-in service, once a service of the team with the same name has appeared.
#[derive(Default)]
pub(crate) struct TeamSelection {
    /// Keeps calls from moving to the built-in service while the team's one is down.
    has_namesake: bool,
}

impl TeamSelection {
    /// Changes only `all`, which is what a channel reads.
    pub(crate) fn apply(&mut self, mut change: Change) -> Change {
        let is_built_in = |instance: &Arc<Instance>| instance.metadata.contains_key(LABEL);
        self.has_namesake |= !change.all.iter().all(is_built_in);
        if self.has_namesake && change.all.iter().any(is_built_in) {
            let of_team = change.all.iter().filter(|instance| !is_built_in(instance));
            change.all = of_team.cloned().collect();
        }
        change
    }
}
