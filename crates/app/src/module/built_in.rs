//! Tells the instances of a built-in service from those of a team's own service with the same name.
//!
//! Teams can use any name that does not begin with `catena-`. The instances of a built-in service get only the
//! calls of its own routes, and the calls of methods in Catena's packages. All other calls go to the team's
//! instances, and fail while there is none.

use std::sync::Arc;

use catena_registry::{Change, Instance, Scheme, Ulid};

/// The label of a built-in service's instances.
pub const LABEL: &str = "catena-built-in";

/// The beginning of the names of Catena's own gRPC methods.
pub const PACKAGES: &str = "catena.";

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
        if is_marked(instance) {
            Self::BuiltIn
        } else if instance.epoch != Ulid::NIL && instance.endpoint(&GRPC).is_some() {
            Self::Unlabelled
        } else {
            Self::Foreign
        }
    }
}

/// Whether a team can give this name to a service of its own.
fn is_open_to_teams(service: &str) -> bool {
    !service.starts_with("catena-")
}

/// Whether an instance belongs to a built-in service whose name a team can use too.
pub fn is_marked(instance: &Instance) -> bool {
    instance.metadata.contains_key(LABEL)
}

/// Whether the calls of a gRPC method, such as `/catena.user.v1.Users/Get`, go to the marked instances.
pub fn takes_method(service: &str, method: &str) -> bool {
    method.trim_start_matches('/').starts_with(PACKAGES) && is_open_to_teams(service)
}

/// The instances of a service that a new caller of this method or path reaches.
pub fn reached_by<'a>(
    service: &str,
    method: &str,
    instances: &'a [Arc<Instance>],
) -> Vec<&'a Instance> {
    let all = instances.iter().map(|instance| &**instance);
    if takes_method(service, method) {
        let best = all.clone().map(Origin::of).max();
        all.filter(|instance| Some(Origin::of(instance)) == best)
            .collect()
    } else {
        all.filter(|instance| !is_marked(instance)).collect()
    }
}

pub(crate) fn mark(instance: &mut Instance) {
    if is_open_to_teams(instance.service.as_str()) {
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

/// Leaves out the instances of a built-in service. Changes only `all`, which is what a channel reads.
pub(crate) fn without_marked(mut change: Change) -> Change {
    if change.all.iter().any(|instance| is_marked(instance)) {
        let of_team = change.all.iter().filter(|instance| !is_marked(instance));
        change.all = of_team.cloned().collect();
    }
    change
}
