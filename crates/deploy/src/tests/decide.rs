//! Tables of cases for the decisions.

use std::path::Path;

use catena_tls::Summary;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

use super::fixtures::{ACCEPTED, BINARY, assert_outcome, describe, host, host_list, program};
use crate::{
    decide::{
        adopt, edits, hosts,
        lock_out::{self, Action, Kind},
        machine,
        plan::{Plan, PlanError},
        renewal,
    },
    model::{
        description::Description,
        host::Host,
        layout::{Files, SETTINGS_FILE},
        settings::Settings,
    },
};

const ON_A: &str = "orders-on = 'a'";
const ON_B: &str = "orders-on = 'b'";
const ON_SERVER: &str = "database = 'mysql://d'";
const HIDE: &str = "hide-unused-services = true\n";

fn plan(lines: &str) -> Result<Plan, PlanError> {
    let description = describe("a,b", lines).unwrap();
    Plan::new(Path::new(""), &Files::new(), description, None)
}

fn settings(description: &Description, host: &Host) -> Settings {
    machine::settings(description, host, &description.overrides(host), Some("t"))
}

#[test]
fn settings_of_a_machine_follow_the_description() {
    let port = "settings.gateway.listen = ':443'";
    let certificate = "settings.gateway.tls-cert = 'c'";
    let zones = "settings.zone = 'all'\nmachines.a.zone = 'own'";
    for (lines, name, expected) in [
        ("", "notes.listen", Some("0.0.0.0:81")),
        ("", "notes.advertise", Some("a:81")),
        ("", "notes.database", Some("store:")),
        ("", "gateway.advertise", None),
        ("", "gateway.built-in", None),
        ("", "console.gateway-ca", Some("ca.pem")),
        (certificate, "console.gateway-ca", None),
        (port, "console.gateway", Some("https://a:443")),
        (zones, "zone", Some("own")),
        (ON_A, "ledger.listen", Some("0.0.0.0:82")),
        (ON_A, "ledger.database", None),
        (ON_B, "ledger.listen", None),
        (ON_SERVER, "queue.url", Some("mysql://d?pool_max_conns=5")),
        (HIDE, "gateway.built-in", Some("notes")),
        (
            &[HIDE, ON_B].concat(),
            "gateway.built-in",
            Some("notes,ledger"),
        ),
    ] {
        let settings = settings(&describe("a,b", lines).unwrap(), &host("a"));
        assert_eq!(settings.text(name), expected, "{name} with {lines}");
    }
}

#[test]
fn plan_refuses_conflicts_of_ports_addresses_and_names() {
    let ledger = program("ledger", "http://a:1");
    let free_ports = "[settings]\nnotes.listen = ':0'\nconsole.listen = ':0'";
    for (lines, outcome) in [
        ("settings.notes.listen = ':80'", "both use the port 80 on a"),
        (free_ports, ACCEPTED),
        ("settings.notes.listen = 'a:1'", "b cannot listen on"),
        ("machines.a.notes.listen = 'a:1'", ACCEPTED),
        (&program("web", "http://b:2379"), "the port 2379 on b"),
        (&program("web", "http://c:2379"), ACCEPTED),
        (&ledger, "Catena itself"),
        (&format!("{HIDE}{ledger}"), ACCEPTED),
        (&format!("{HIDE}{ON_B}\n{ledger}"), "Catena itself"),
    ] {
        assert_outcome(plan(lines), outcome);
    }
}

#[test]
fn files_with_orders_are_not_left_behind() {
    let refused = "SQLite files on a";
    for (before, after, outcome) in [
        (ON_A, ON_A, ACCEPTED),
        ("", ON_A, ACCEPTED),
        (ON_SERVER, "", ACCEPTED),
        (ON_A, ON_B, refused),
        (ON_A, ON_SERVER, refused),
        (ON_A, "", refused),
    ] {
        let before = plan(before).unwrap();
        let after = plan(after).unwrap();
        let old = &before.folders[0].files[SETTINGS_FILE];
        assert_outcome(after.check_orders_stay(&after.folders[0], old), outcome);
    }
}

#[test]
fn file_is_edited_if_it_has_neither_the_last_nor_the_new_text() {
    let last = edits::checksum("last");
    for (old, recorded, expected) in [
        ("last", Some(&*last), false),
        ("new", Some(&*last), false),
        ("other", Some(&*last), true),
        ("last", None, true),
    ] {
        assert_eq!(edits::is_edited(old, "new", recorded), expected, "{old}");
    }
}

#[test]
fn change_of_the_initial_cluster_needs_no_copy() {
    let new = "initial-cluster = 2\nzone = 2";
    for (old, expected) in [
        (None, true),
        (Some("initial-cluster = 1\nzone = 2"), false),
        (Some("initial-cluster = 2\nzone = 1"), true),
    ] {
        assert_eq!(edits::must_be_copied(old, new), expected, "{old:?}");
    }
}

#[test]
fn changes_of_machines_yield_the_hosts_and_the_place_of_the_orders() {
    let before = &describe("a,b,c", ON_B).unwrap();
    let [a, b, x] = &["a", "b", "x"].map(host);
    for (after, listed, orders_on) in [
        (hosts::add(before, x, &before.hosts), "a,b,c,x", b),
        (hosts::add(before, x, &host_list("a,b")), "a,b,x", b),
        (hosts::add(before, a, &host_list("b,c")), "a,b,c", b),
        (hosts::remove(before, a, false), "b,c", b),
        (hosts::remove(before, x, true), "a,b,c", b),
        (hosts::replace(before, b, b, true), "a,b,c", b),
        (hosts::replace(before, b, x, true), "a,x,c", x),
        (hosts::replace(before, x, x, true), "a,b,c,x", b),
        (hosts::move_to(before, &host_list("y,c,x")), "y,c,x", x),
        (hosts::move_to(before, &host_list("a,c")), "a,c", a),
    ] {
        let after = after.unwrap();
        assert_eq!(after.hosts, host_list(listed));
        assert!(after.has_orders_on(orders_on), "{}", after.text);
    }
}

#[test]
fn unsafe_changes_of_machines_are_refused() {
    let two = &describe("a,b", ON_B).unwrap();
    let one = &describe("a", "").unwrap();
    let forced = &describe("a", "machines.a.member.force-new-cluster = true").unwrap();
    let [a, b, x] = &["a", "b", "x"].map(host);
    for (result, cause) in [
        (hosts::remove(two, x, false), "cluster.toml has a, b"),
        (hosts::remove(two, b, true), "b has the orders"),
        (hosts::remove(one, a, true), "at least one host"),
        (hosts::replace(one, a, x, true), "the only machine"),
        (hosts::replace(two, a, b, true), "b is listed twice"),
        (hosts::add(forced, x, &forced.hosts), "first delete"),
    ] {
        assert_outcome(result, cause);
    }

    for (folders, outcome) in [
        ("b,a", ACCEPTED),
        ("a", "b is in `hosts`"),
        ("a,b,c", "c has a folder"),
    ] {
        assert_outcome(
            hosts::check_unchanged(&two.hosts, &host_list(folders)),
            outcome,
        );
    }
}

#[test]
fn after_any_moves_one_machine_has_the_orders_and_their_settings() {
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut pool = host_list("a,b,aa,10.0.0.1,10.0.0.11,fd00::1");
        let lines = format!("{ON_A}\n[machines.\"a\"]\nzone = 'orders'");
        let mut description = describe("a,b", &lines).unwrap();

        for _ in 0..5 {
            pool.shuffle(&mut random);
            let new = &pool[..random.random_range(1..=4)];
            description = hosts::move_to(&description, new).unwrap();

            let mut owners: Vec<_> = new
                .iter()
                .map(|host| settings(&description, host))
                .collect();
            owners.retain(|settings| settings.get("ledger.listen").is_some());
            assert_eq!(description.hosts, new, "seed {seed}");
            assert_eq!(owners.len(), 1, "seed {seed}");
            assert_eq!(owners[0].text("zone"), Some("orders"), "seed {seed}");
        }
    }
}

#[test]
fn derived_description_keeps_the_settings_of_each_machine() {
    for lines in [
        "",
        "settings.auth = ''",
        "settings.zone = 'z'\nmachines.b.notes.id = 'n'",
        "machines.a.services = ['notes']",
    ] {
        let original = describe("a,b", lines).unwrap();
        let machines = ["a", "b"].map(|name| (host(name), settings(&original, &host(name))));

        let derived = adopt::description(&machines, BINARY.catalog).unwrap();

        assert_eq!(adopt::token(&machines), Some("t"));
        for (host, expected) in &machines {
            assert_eq!(settings(&derived, host), *expected, "{lines}");
        }
    }
}

#[test]
fn lock_out_needs_renewal_and_leaves_an_administrator() {
    for (renews, action, kind, outcome) in [
        (true, Action::LockOut, Kind::Machine, ACCEPTED),
        (true, Action::Rekey, Kind::Root, ACCEPTED),
        (true, Action::LockOut, Kind::Root, "nobody could"),
        (false, Action::Rekey, Kind::Client, "first set auto-renew"),
    ] {
        let description = describe("a", &format!("auto-renew = {renews}")).unwrap();
        assert_outcome(
            lock_out::check_is_allowed(&description, action, kind),
            outcome,
        );
    }
}

#[test]
fn lock_out_selects_the_folder_of_one_owner() {
    for (kind, name, expected) in [
        (Kind::Root, "", Some("admin")),
        (Kind::Root, "a", None),
        (Kind::Machine, "FD00::1", Some("machines/fd00__1")),
        (Kind::Program, "web/a", Some("programs/web/a")),
        (Kind::Program, "", None),
        (Kind::Program, ".", None),
        (Kind::Program, "/", None),
        (Kind::Client, "ann", Some("clients/ann")),
        (Kind::Client, "root", None),
    ] {
        let folder = lock_out::folder(Path::new(""), kind, name).ok();
        assert_eq!(folder.as_deref(), expected.map(Path::new), "{name}");
    }
}

#[test]
fn lock_out_leaves_a_quorum() {
    for (others, silent, outcome) in [
        (0, 0, "fewer than three"),
        (1, 0, "fewer than three"),
        (2, 0, ACCEPTED),
        (2, 1, "no answer from m"),
        (3, 1, "no answer from m"),
        (4, 1, ACCEPTED),
        (4, 2, "no answer from m, m"),
    ] {
        let silent = vec!["m".to_owned(); silent];
        assert_outcome(lock_out::check_quorum(others, &silent), outcome);
    }
}

#[test]
fn certificate_in_a_folder_is_replaced_if_half_used_or_valid_for_too_long() {
    let now = 1000;
    let lifetime = 900;
    let certificate = |end| Summary {
        key_id: "key".to_owned(),
        names: Default::default(),
        validity: end - 1000..end,
        der: Vec::new(),
    };
    let due = certificate(now + lifetime);

    for (left, expected) in [
        (-1, true),
        (450, true),
        (451, false),
        (900, false),
        (901, true),
    ] {
        let old = certificate(now + left);
        assert_eq!(
            renewal::replaces(&due, &old, lifetime, now),
            expected,
            "{left}"
        );
    }
}
