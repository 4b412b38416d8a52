//! The checks of the services: each one in the roster must have an instance that is up.

use catena_registry::Status;

use super::{
    Check, State,
    listing::{GATEWAY, Listing, Service},
};
use crate::alerts::AlertKind;

const START: &str = "read its log, and start it; if it was removed on purpose, run `catena ctl \
    alerts forget SERVICE`";
const START_ROUTED: &str = "start it, or correct the route; for a service of another framework, \
    a user of the store may need `catena ctl grant --discover`";
const ASK_READYZ: &str =
    "`/readyz` of an instance says why it is not ready; `catena ctl svc ls` shows overrides";
const NEEDS_QUORUM: &str =
    "this check needs a quorum, and the right to read the registry and the keys of the collector";
const GRANT_GATEWAYS: &str = "grant the right to read /config-listener/; for a collector, run \
    `catena ctl grant catena-collector` again";

/// Why there is no [`Listing`].
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("no answer")]
    Timeout,
    #[error(transparent)]
    Store(#[from] catena_registry::Error),
}

/// One check for each service, or one without a subject if the services are unknown.
pub(super) fn checks(listing: Result<Listing, ReadError>) -> Vec<Check> {
    let listing = match listing {
        Ok(listing) => listing,
        Err(error) => {
            let check = about("", format!("cannot read the registry: {error}"));
            return vec![check.with(State::Unknown, NEEDS_QUORUM)];
        }
    };

    let mut checks = Vec::new();
    for (name, service) in &listing.services {
        if name != GATEWAY || listing.has_gateways {
            checks.push(check_service(name, service));
        }
    }

    if !listing.has_gateways {
        let check = about(GATEWAY, "no right to read the records of the gateways");
        checks.push(check.with(State::Unknown, GRANT_GATEWAYS));
    }
    checks
}

fn check_service(name: &str, service: &Service) -> Check {
    let count = |wanted| {
        service
            .statuses()
            .filter(|status| *status == wanted)
            .count()
    };
    let up = count(Status::Up);
    let down = count(Status::Down);
    let all = service.statuses().count();

    if up == 0
        && let Some(machines) = &service.machines
    {
        let start = START.replace("SERVICE", name);
        let advice = if all == 0 { &start } else { ASK_READYZ };
        let mut detail = format!("no instance is up; the last ran on {machines}");
        if count(Status::Draining) > 0 {
            detail += &format!("; drained or disabled: {}", count(Status::Draining));
        }
        return about(name, detail).with(State::Failure, advice);
    }

    if all == 0 {
        let detail = "a route calls it, but it has no instance";
        return about(name, detail).with(State::Warning, START_ROUTED);
    }

    let state = if up == 0 && down > 0 {
        State::Failure
    } else if down > 0 || up == 0 {
        State::Warning
    } else {
        State::Ok
    };
    about(name, format!("{up} of {all} instances are up")).with(state, ASK_READYZ)
}

fn about(service: &str, detail: impl Into<String>) -> Check {
    Check::of_alert(AlertKind::Service, (service, ""), detail)
}

#[cfg(test)]
mod tests {
    use catena_client::pb::KeyValueView;
    use serde_json::json;

    use super::*;

    fn key(name: &str, value: &str) -> (String, KeyValueView) {
        let kv = KeyValueView {
            key: format!("/{name}").into(),
            value: value.to_owned().into(),
            ..KeyValueView::default()
        };
        (name.to_owned(), kv)
    }

    /// The service `shop`, with an instance on the machines m0, m1 and so on.
    fn listing(in_roster: Option<&str>, statuses: &[Status]) -> Listing {
        let roster = Vec::from_iter(in_roster.map(|machines| key("shop", machines)));

        let mut registry = vec![key("shop/unreadable", "{")];
        for (number, status) in statuses.iter().enumerate() {
            let endpoint = format!("http://m{number}:80");
            let endpoint: catena_registry::Endpoint = endpoint.parse().unwrap();
            let value = json!({ "status": status, "endpoints": [endpoint] });
            registry.push(key(&format!("shop/{number}"), &value.to_string()));
        }

        Listing::new(roster, registry, Some(Vec::new()))
    }

    #[test]
    fn service_that_the_gateways_leave_out_is_expected_only_if_it_was_up_since() {
        let at = |revision, (name, kv): (String, KeyValueView)| {
            (
                name,
                KeyValueView {
                    mod_revision: revision,
                    ..kv
                },
            )
        };
        let mut roster = vec![
            at(3, key("chat", "m0")),
            at(3, key("shop", "m0")),
            at(9, key("user", "m0")),
        ];
        let (_, omitted) = at(5, key("", "user,chat"));

        crate::health::listing::drop_omitted(&mut roster, &omitted);
        assert_eq!(
            Vec::from_iter(roster.iter().map(|(name, _)| name)),
            ["shop", "user"]
        );
    }

    #[test]
    fn service_that_has_run_needs_an_instance_that_is_up() {
        use Status::{Down, Draining, Starting, Up};

        let cases: [(_, &[Status], _, _); _] = [
            (Some("m0"), &[Up], State::Ok, ""),
            (Some("m0"), &[Up, Starting], State::Ok, ""),
            (Some("m0"), &[Up, Down], State::Warning, "/readyz"),
            (Some("m0"), &[Starting], State::Failure, "/readyz"),
            (Some("m0"), &[Draining], State::Failure, "/readyz"),
            (Some("m0"), &[], State::Failure, "alerts forget shop"),
            (None, &[Starting], State::Warning, "/readyz"),
            (None, &[Draining], State::Warning, "overrides"),
            (None, &[Starting, Down], State::Failure, "/readyz"),
        ];
        for (in_roster, statuses, state, advice) in cases {
            let found = checks(Ok(listing(in_roster, statuses)));
            assert_eq!(found.len(), 1);
            assert_eq!(found[0].state, state, "{in_roster:?} {statuses:?}");
            assert!(found[0].advice.contains(advice), "{found:?}");
        }
    }

    #[test]
    fn built_in_service_and_its_namesake_do_not_hide_an_outage_of_the_other() {
        let endpoint: catena_registry::Endpoint = "grpc://m0:80".parse().unwrap();
        let instance = |id: &str, label: &str| {
            let value = json!({ "endpoints": [endpoint], "metadata": { label: "true" } });
            key(&format!("shop/{id}"), &value.to_string())
        };
        let ours = instance("a", catena_app::module::built_in::LABEL);
        let theirs = instance("b", "other");

        let both = ["shop", "shop:built-in"];
        let cases: [(&[&str], _, _); _] = [
            (&["shop"], vec![&ours], "shop Ok"),
            (&["shop"], vec![&ours, &theirs], "shop Ok, shop:built-in Ok"),
            (&both, vec![&ours], "shop Failure, shop:built-in Ok"),
            (&both, vec![&theirs], "shop Ok, shop:built-in Failure"),
        ];
        for (roster, instances, expected) in cases {
            let roster = roster.iter().map(|name| key(name, "m0")).collect();
            let registry = instances.into_iter().cloned().collect();
            let mut listing = Listing::new(roster, registry, Some(Vec::new()));
            listing.separate_namesakes();

            let found = checks(Ok(listing));
            let describe = |check: &Check| format!("{} {:?}", check.subject, check.state);
            let found: Vec<_> = found.iter().map(describe).collect();
            assert_eq!(found.join(", "), expected);
        }
    }

    #[test]
    fn service_is_healthy_only_if_it_can_get_calls() {
        for (over, expected) in [
            (r#"{"weight": 0}"#, State::Ok),
            (r#"{"enabled": false}"#, State::Failure),
            (r#"{"status": "draining"}"#, State::Failure),
        ] {
            let mut listing = listing(Some("m0"), &[Status::Up]);
            listing.apply_overrides(&vec![
                key("shop/0", over),
                key("shop/10", r#"{"enabled": false}"#),
            ]);
            listing.expect(["stock"].into_iter());
            let states: Vec<_> = checks(Ok(listing))
                .iter()
                .map(|check| check.state)
                .collect();
            assert_eq!(states, [expected, State::Warning], "{over}");
        }
    }

    #[test]
    fn roster_keeps_the_machines_on_which_a_service_was_last_up() {
        use Status::{Down, Up};

        let cases: [(_, &[Status], _); _] = [
            (None, &[Up], Some("m0")),
            (None, &[Down], None),
            (Some("m0"), &[Up], None),
            (Some("m0"), &[], None),
            (Some("m0"), &[Down, Up], Some("m1")),
            (Some("m0"), &[Up; 7], Some("m0, m1, m2, m3, m4")),
        ];
        for (in_roster, statuses, expected) in cases {
            let update = listing(in_roster, statuses).services["shop"].roster_update();
            let machines = update.map(|update| update.machines);
            assert_eq!(machines.as_deref(), expected, "{in_roster:?} {statuses:?}");
        }
    }

    #[test]
    fn unreadable_services_are_unknown_and_not_lost() {
        let with_gateways =
            |records| Ok(Listing::new(vec![key(GATEWAY, "m0")], Vec::new(), records));
        let cases = [
            (with_gateways(Some(vec![key("m0-8080", "")])), State::Ok),
            (with_gateways(Some(Vec::new())), State::Failure),
            (with_gateways(None), State::Unknown),
            (Err(ReadError::Timeout), State::Unknown),
        ];
        for (listing, expected) in cases {
            let states: Vec<_> = checks(listing).iter().map(|check| check.state).collect();
            assert_eq!(states, [expected]);
        }
    }
}
