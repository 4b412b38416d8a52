//! The checks of the services: each one in the [`Roster`] must have an instance that is up.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use catena_registry::Status;
use tokio::{time::timeout, try_join};

use super::{
    Check, State,
    roster::{Instances, Roster},
};
use crate::alerts::AlertKind;

const START: &str = "read its log, and start it; if it was removed on purpose, close its incident with `catena ctl alerts close ID`";

/// One check for each service, or one without a subject if the store does not answer within `limit`.
pub(crate) async fn checks(roster: &Roster, limit: Duration) -> Vec<Check> {
    let read = async { try_join!(roster.instances(), roster.machines()) };
    let error = match timeout(limit, read).await {
        Ok(Ok(((instances, _), machines))) => return compare(&instances, &machines),
        Ok(Err(error)) => error.to_string(),
        Err(_elapsed) => "no answer".to_owned(),
    };
    let detail = format!("cannot read the registry: {error}");
    let advice = "this check needs a quorum, and the right to read the registry and the keys of the collector";
    vec![Check::of_alert(AlertKind::Service, ("", ""), detail).with(State::Unknown, advice)]
}

fn compare(instances: &Instances, machines: &BTreeMap<String, String>) -> Vec<Check> {
    let check = |service: &String| {
        let own = instances.get(service).into_iter().flatten();
        let count = |status: Status| own.clone().filter(|it| it.1.status == status).count();
        let (up, down, all) = (count(Status::Up), count(Status::Down), own.clone().count());
        let check = |detail: String| Check::of_alert(AlertKind::Service, (service, ""), detail);
        let counted = check(format!("{up} of {all} instances are up"));
        let not_ready = "`/readyz` of an instance says why it is not ready";
        match machines.get(service) {
            Some(machines) if up == 0 => {
                let advice = if all == 0 { START } else { not_ready };
                check(format!("no instance is up; the last ran on {machines}"))
                    .with(State::Failure, advice)
            }
            None if up == 0 && down > 0 => counted.with(State::Failure, not_ready),
            _ if down > 0 || count(Status::Starting) == all => {
                counted.with(State::Warning, not_ready)
            }
            _ => counted,
        }
    };
    let services = BTreeSet::from_iter(instances.keys().chain(machines.keys()));
    services.into_iter().map(check).collect()
}
