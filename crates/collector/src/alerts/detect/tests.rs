//! Faults and healthy load in a [`Simulation`].

use rand::RngExt;

use super::{
    clock::LONGEST,
    simulation::{Simulation, gauge, instance},
};
use crate::{
    alerts::{AlertKind, Evidence, Severity, Signal, diagnose::causes::Publication},
    health::{Answer, Check, Contact, MemberState, Quorum, State, StoreState},
};

fn warm(seed: u64) -> Simulation {
    let mut system = Simulation::new(seed);
    system.run(120);
    assert_eq!(system.incidents, []);
    system
}

/// The checks of a store with the members m1, m2 and so on. `None` is a member that does not answer.
fn store(quorum: Quorum, answers: &[Option<Answer>]) -> Vec<Check> {
    let member = |(number, answer): (u8, &Option<Answer>)| MemberState {
        name: Some(format!("m{number}")),
        address: String::new(),
        is_learner: false,
        contact: answer
            .clone()
            .map_or(Contact::Fails(String::new()), Contact::Answers),
    };
    let state = StoreState {
        quorum,
        members: (1..).zip(answers).map(member).collect(),
        ..StoreState::default()
    };
    state.checks(0)
}

/// A member that uses these thousandths of its quota and of its disk.
fn using(quota: f64, disk: f64) -> Option<Answer> {
    Some(Answer {
        quota: Some((quota, 1e3)),
        disk: Some((disk, 1e3)),
        ..Answer::default()
    })
}

/// The firing alerts of each open incident.
fn firing(system: &Simulation) -> Vec<String> {
    let open = system
        .incidents
        .iter()
        .filter(|it| it.resolved_ms.is_none());
    let texts = open.map(|incident| {
        let firing = incident.alerts.iter().filter(|it| it.is_firing());
        let names = firing.map(|it| format!("{} {}", it.kind.name(), it.route));
        Vec::from_iter(names).join(",").trim_end().to_owned()
    });
    texts.collect()
}

/// Steps until an incident opens, and returns the kind and the signal of its first alert.
fn first_alert(
    system: &mut Simulation,
    mut change: impl FnMut(&mut Simulation, f64),
) -> (AlertKind, Signal) {
    for step in 0..600 {
        change(system, f64::from(step));
        system.step();
        if let Some(incident) = system.incidents.first() {
            return (incident.alerts[0].kind, incident.alerts[0].signal);
        }
    }
    panic!("no alert");
}

/// The first cause of the only incident, after its ranking has settled.
fn first_cause(system: &mut Simulation) -> String {
    first_alert(system, |_, _| {});
    system.run(40);
    assert_eq!(system.incidents.len(), 1, "{:#?}", system.incidents);
    let cause = &system.incidents[0].causes[0];
    assert_ne!(cause.evidence, [], "{cause}");
    cause.to_string()
}

#[test]
fn healthy_load_raises_no_alert_in_three_times_the_longest_window() {
    let mut system = Simulation::new(1);
    for bucket in 0..3 * LONGEST {
        let swing = 5.0 + 4.0 * (bucket as f64 * std::f64::consts::TAU / 4320.0).sin();
        let noisy = (swing * system.rng.random_range(0.5..1.5)) as usize;
        system.load = match bucket % 1000 {
            300..306 => 200,
            600..800 => usize::from(bucket % 40 == 0),
            _ => noisy,
        };
        if let step @ (900 | 910) = bucket % 1000 {
            system.shops[usize::from(step == 910)] = instance("shop", &bucket.to_string());
        }

        // A store that compacts at half of its quota, and a disk that gets one large file.
        let (shop, free) = ([("service", "shop")], if bucket < 500 { 35.0 } else { 9.0 });
        system.checks = store(Quorum::Confirmed, &[using((bucket % 520) as f64, 0.0)]);
        system.gauges = vec![
            gauge("catena_disk_free_bytes", &shop, free),
            gauge("catena_disk_size_bytes", &shop, 100.0),
        ];
        system.step();
        assert_eq!(system.incidents, [], "bucket {bucket}");
    }
}

#[test]
fn failures_at_the_start_and_a_single_one_on_an_idle_service_raise_no_alert() {
    let mut system = Simulation::new(2);
    for (load, errors, buckets) in [(10, 1.0, 2), (0, 0.0, 400), (1, 1.0, 1), (0, 0.0, 100)] {
        (system.load, system.fault) = (load, ("shop", 0.0, errors));
        system.run(buckets);
    }
    assert_eq!(system.incidents, []);
}

#[test]
fn each_fault_opens_one_incident_with_its_cause_first() {
    let places = [
        ("gateway", "service gateway"),
        ("shop", "service shop"),
        ("shop 2", "service shop, instance 2"),
        ("way to 1", "service shop, instance 1"),
        ("database", "database database"),
        ("cache", "cache cache"),
        ("bank", "server bank"),
        ("mailer", "service mailer"),
    ];

    for (seed, (place, cause)) in (0..).zip(places) {
        for (delay_ms, errors) in [(400.0, 0.0), (0.0, 0.2)] {
            let mut system = warm(seed);
            system.fault = (place, delay_ms, errors);
            assert_eq!(first_cause(&mut system), cause, "{:?}", system.fault);
        }
    }
}

#[test]
fn dead_service_and_dead_or_slow_consumer_are_named() {
    for (dead, capacity, cause) in [
        ("shop", 100, "service shop"),
        ("mailer", 100, "consumer mailer"),
        ("", 3, "consumer mailer"),
    ] {
        let mut system = warm(3);
        (system.dead, system.capacity) = (dead, capacity);
        assert_eq!(first_cause(&mut system), cause);
        let evidence = &system.incidents[0].causes[0].evidence;
        let is_silent = |it: &Evidence| matches!(it, Evidence::Silent { .. });
        assert_eq!(evidence.iter().any(is_silent), !dead.is_empty());
    }
}

#[test]
fn objective_is_listed_with_the_failures_that_only_callers_see() {
    let mut system = warm(3);
    system.fault = ("way to 1", 0.0, 0.2);
    system.run(40);
    let mut statuses = system.detector.statuses().into_iter();
    let errors = statuses.find(|it| it.service == "shop" && it.kind == AlertKind::Errors);
    assert!(errors.unwrap().burn_rate_short > 1.0);
}

#[test]
fn rare_slow_messages_that_hold_up_the_others_raise_an_alert() {
    let mut system = warm(10);
    (system.load, system.stall_ms) = (40, 900.0);
    assert_eq!(first_cause(&mut system), "consumer mailer");
}

#[test]
fn waiting_messages_name_the_queue_if_it_is_slow_and_otherwise_the_consumer() {
    for (delay_ms, cause) in [(900.0, "the queue"), (0.0, "consumer mailer")] {
        let mut system = warm(11);
        (system.fault, system.wait_ms) = (("queue", delay_ms, 0.0), 900.0);
        assert_eq!(first_cause(&mut system), cause);
    }
}

#[test]
fn change_just_before_a_fault_is_its_cause() {
    let mut system = warm(4);
    (system.shops[1].version, system.fault) = ("2.0".to_owned(), ("shop 2", 0.0, 0.3));
    assert_eq!(first_cause(&mut system), "deployment of shop, instance 2");
    for (age_ms, cause) in [(0, "document shop/a.yaml"), (900_000, "service shop")] {
        let mut system = warm(5);
        system.publications.push(Publication {
            service: "shop".to_owned(),
            document: "shop/a.yaml".to_owned(),
            at_ms: system.now_ms - age_ms,
        });
        system.fault = ("shop", 0.0, 0.3);
        assert_eq!(first_cause(&mut system), cause);
    }
}

#[test]
fn instance_that_is_faulty_from_its_start_stays_the_cause() {
    let mut system = warm(1);
    (system.shops[1].id, system.fault) = ("3".to_owned(), ("shop 3", 0.0, 0.5));
    system.run(80);
    let causes = Vec::from_iter(system.incidents.iter().map(|it| &it.causes[0]));
    assert_eq!(
        Vec::from_iter(causes.iter().map(|it| (&*it.name, it.instance.as_deref()))),
        [("shop", Some("3"))]
    );
}

#[test]
fn growing_gauges_alert_before_their_limits() {
    #[rustfmt::skip]
    let cases = [
        (AlertKind::QueueBudget, "catena_queue_size_bytes", "catena_queue_budget_bytes", 2.0),
        (AlertKind::Outbox, "catena_outbox_messages", "catena_outbox_messages_max", 10.0),
        (AlertKind::Disk, "catena_disk_free_bytes", "catena_disk_size_bytes", -5.0),
    ];

    for (expected, name, limit, growth) in cases {
        let (kind, signal) = first_alert(&mut warm(6), |system, step| {
            let (labels, start) = ([("service", "shop")], if growth < 0.0 { 1e3 } else { 0.0 });
            let value = gauge(name, &labels, start + step * growth);
            system.gauges = vec![value, gauge(limit, &labels, 1e3)];
        });
        let is_early = matches!(signal, Signal::Forecast { value: ..800.0, .. });
        assert!(kind == expected && is_early, "{name}: {kind:?} {signal:?}");
    }

    for (expected, quota, disk) in [
        (AlertKind::StoreQuota, 30.0, 0.0),
        (AlertKind::Disk, 0.0, 5.0),
    ] {
        let (kind, signal) = first_alert(&mut warm(6), |system, step| {
            system.checks = store(Quorum::Confirmed, &[using(step * quota, step * disk)]);
        });
        let is_early = matches!(signal, Signal::Forecast { value: ..800.0, .. });
        assert!(kind == expected && is_early, "{kind:?} {signal:?}");
    }
}

#[test]
fn a_failing_shard_alerts() {
    let alert = first_alert(&mut warm(6), |system, _| {
        system.gauges = vec![gauge(
            "catena_buckets_unavailable",
            &[("service", "shop")],
            9.0,
        )];
    });
    assert_eq!(alert, (AlertKind::Service, Signal::Check));
}

#[test]
fn a_reported_problem_alerts() {
    let labels = [
        ("service", "shop"),
        ("subject", "unpaid invoices"),
        ("advice", "call the customers"),
    ];
    let alert = first_alert(&mut warm(6), |system, _| {
        system.gauges = vec![gauge("catena_service_problems", &labels, 1.0)];
    });
    assert_eq!(alert, (AlertKind::Service, Signal::Check));
}

#[test]
fn rising_latency_and_lag_alert_before_their_limits() {
    let latency = first_alert(&mut warm(7), |system, step| {
        system.fault = ("database", step, 0.0);
    });
    let lag = first_alert(&mut warm(7), |system, _| system.capacity = 5);
    assert_eq!(
        [latency.0, lag.0],
        [AlertKind::LatencyForecast, AlertKind::Lag]
    );
    for (_, signal) in [latency, lag] {
        assert!(matches!(signal, Signal::Forecast { value, limit, .. } if value < 0.9 * limit));
    }
}

#[test]
fn certificate_alerts_two_weeks_before_it_expires() {
    let mut system = warm(8);
    for (days, incidents) in [(15, 0), (13, 1)] {
        let name = "catena_certificate_expiry_timestamp_seconds";
        let expiry = system.now_ms / 1000 + days * 86_400;
        system.gauges = vec![gauge(name, &[("service", "shop")], expiry as f64)];
        system.run(2);
        assert_eq!(system.incidents.len(), incidents);
    }
}

#[test]
fn incident_outlasts_pauses_and_failovers_and_ends_after_the_fault() {
    for (dead, errors) in [("", 0.3), ("mailer", 0.0)] {
        let mut system = warm(9);
        (system.dead, system.fault) = (dead, ("database", 0.0, errors));

        let cause = first_cause(&mut system);
        for round in 0..6 {
            system.fault.2 = errors * f64::from(round % 2);
            system.run(40);
            system.fail_over();
        }
        assert_eq!(system.incidents[0].resolved_ms, None, "{cause}");

        (system.dead, system.fault.2) = ("", 0.0);
        system.run(200);
        assert_eq!(system.incidents.len(), 1, "{cause}");
        assert!(system.incidents[0].resolved_ms.is_some(), "{cause}");
        assert_eq!(system.incidents[0].causes[0].to_string(), cause);
    }
}

#[test]
fn restart_raises_no_alert_and_each_further_outage_opens_an_incident() {
    let (mut system, good) = (warm(12), using(0.0, 0.0));
    let healthy = store(
        Quorum::Confirmed,
        &[good.clone(), good.clone(), good.clone()],
    );

    let one_dead = store(Quorum::Confirmed, &[good.clone(), good.clone(), None]);
    let two_dead = store(Quorum::Lost, &[good, None, None]);
    let steps: [(&Vec<Check>, usize, &[&str]); 5] = [
        (&one_dead, 2, &[]),
        (&healthy, 1, &[]),
        (&one_dead, 3, &["member m3"]),
        (&two_dead, 3, &["member m3", "member m2,quorum"]),
        (&healthy, 3, &[]),
    ];

    for (checks, buckets, expected) in steps {
        system.checks.clone_from(checks);
        system.run(buckets);
        assert_eq!(firing(&system), expected);
    }
}

#[test]
fn full_disk_of_a_dead_member_alerts_until_the_member_is_removed() {
    let (mut system, good) = (warm(13), using(0.0, 0.0));
    system.checks = store(Quorum::Confirmed, &[good.clone(), using(0.0, 999.0)]);
    system.run(1);
    system.checks = store(Quorum::Confirmed, &[good.clone(), None]);
    system.run(400);
    assert_eq!(firing(&system), ["disk m2", "member m2"]);
    system.checks = store(Quorum::Confirmed, &[good]);
    system.run(31);
    assert_eq!(firing(&system), [""; 0]);
}

#[test]
fn alert_from_before_the_members_were_known_ends_with_its_member() {
    let mut system = warm(13);
    let expiry = (system.now_ms / 1000 + 86_400) as f64;
    let labels = [("service", "gateway")];
    system.gauges = vec![gauge(
        "catena_certificate_expiry_timestamp_seconds",
        &labels,
        expiry,
    )];
    system.run(1);
    assert_eq!(firing(&system), ["certificate a"]);

    // The certificate is renewed, and its machine is removed within the quiet time.
    system.gauges[0].value += 1e8;
    system.checks = vec![Check::of_alert(
        AlertKind::Member,
        (super::finding::STORE, "a"),
        "",
    )];
    system.run(2);
    system.checks.clear();
    system.dead = "gateway";
    system.run(400);
    assert_eq!(firing(&system), [""; 0]);
}

#[test]
fn missing_gauges_resolve_only_the_certificate_of_a_process_that_has_shut_down() {
    for (is_stopping, remaining) in [(false, 3), (true, 2)] {
        let (mut system, labels) = (warm(14), [("service", "gateway")]);
        let expiry = (system.now_ms / 1000 + 86_400) as f64;
        system.gauges = vec![
            gauge("catena_disk_free_bytes", &labels, 0.0),
            gauge("catena_disk_size_bytes", &labels, 100.0),
            gauge("catena_outbox_messages", &labels, 100.0),
            gauge("catena_outbox_messages_max", &labels, 100.0),
            gauge(
                "catena_certificate_expiry_timestamp_seconds",
                &labels,
                expiry,
            ),
        ];

        system.run(1);
        system.is_stopping = is_stopping;
        system.run(1);
        system.dead = "gateway";
        system.run(400);
        assert_eq!(
            firing(&system),
            ["disk a", "outbox", "certificate a"][..remaining]
        );
    }
}

#[test]
fn nothing_is_resolved_without_a_quorum_or_without_the_registry() {
    let service = |name, state| Check::of_alert(AlertKind::Service, (name, ""), "").with(state, "");
    for blind in [store(Quorum::Lost, &[]), vec![service("", State::Unknown)]] {
        let mut system = warm(15);
        system.checks = vec![service("shop", State::Failure)];
        system.run(3);
        system.checks = blind;
        system.run(100);
        assert_eq!(firing(&system)[0], "service");
        system.checks = vec![service("shop", State::Ok)];
        system.run(3);
        assert_eq!(firing(&system), [""; 0]);
    }
}

#[test]
fn incident_without_a_quorum_leaves_the_next_ids_to_the_majority() {
    let mut system = warm(15);
    system.checks = store(Quorum::Lost, &[]);
    system.run(3);
    assert_eq!(
        Vec::from_iter(system.incidents.iter().map(|it| it.id)),
        [100]
    );
}

/// The severity of the first alert, and when it has last risen.
fn grade(system: &Simulation) -> (Severity, Option<i64>) {
    let alert = &system.incidents[0].alerts[0];
    (alert.severity(), alert.escalated_ms)
}

fn lost(service: &str) -> Check {
    Check::of_alert(AlertKind::Service, (service, ""), "").with(State::Failure, "")
}

#[test]
fn limits_escalate_at_each_stage_but_not_while_they_fluctuate() {
    let quota: fn(&mut Simulation, f64) = |system, used| {
        let answer = using(used, 0.0).map(|it| Answer {
            is_full: used >= 1e3,
            ..it
        });
        system.checks = store(Quorum::Confirmed, &[answer]);
    };

    let disk: fn(&mut Simulation, f64) =
        |system, used| system.checks = store(Quorum::Confirmed, &[using(0.0, used)]);
    let outbox: fn(&mut Simulation, f64) = |system, used| {
        let labels = [("service", "shop")];
        system.gauges = vec![
            gauge("catena_outbox_messages", &labels, used),
            gauge("catena_outbox_messages_max", &labels, 1e3),
        ];
    };

    for set in [quota, disk, outbox] {
        let mut system = warm(16);
        first_alert(&mut system, |system, step| set(system, 10.0 * step));
        assert_eq!(grade(&system), (Severity::Warning, None));

        let [reached, _, again, full] = [985.0, 975.0, 985.0, 1e3].map(|used| {
            set(&mut system, used);
            system.run(3);
            grade(&system)
        });
        assert!(matches!(reached, (Severity::Error, Some(_))), "{reached:?}");
        assert_eq!(again, reached);
        assert!(
            full.0 == Severity::Critical && full.1 > reached.1,
            "{full:?}"
        );
    }
}

#[test]
fn errors_escalate_when_most_requests_fail() {
    let mut system = warm(17);
    let stages = [(0.1, 60), (1.0, 4)].map(|(share, buckets)| {
        system.fault = ("gateway", 0.0, share);
        system.run(buckets);
        grade(&system).0
    });
    assert_eq!(stages, [Severity::Error, Severity::Critical]);
}

#[test]
fn each_certificate_has_one_alert_that_escalates_even_without_data() {
    let mut system = warm(18);
    let expiry = (system.now_ms / 1000 + 100) as f64;

    // The member 10.0.0.1 runs on the machine a.
    system.shops[0].id = "10.0.0.1-80".to_owned();
    for services in [["gateway", "store"], ["chat", "user"]] {
        for (member, machine) in [("10.0.0.1", "a"), ("b", "b"), ("c", "c")] {
            let places = services.map(|it| (it, if it == "store" { member } else { machine }));
            system
                .checks
                .extend(places.map(|it| Check::certificate(it, expiry, system.now_ms)));
        }
        system.run(2);
    }

    assert_eq!(
        firing(&system),
        ["certificate 10.0.0.1,certificate b,certificate c"]
    );
    assert_eq!(
        system.incidents[0].alerts[0].shared_with,
        ["chat", "gateway", "user"]
    );
    assert_eq!(grade(&system), (Severity::Warning, None));

    system.run(5);
    system.checks = store(Quorum::Lost, &[]);
    system.fail_over();
    system.run(4);
    assert!(matches!(grade(&system), (Severity::Critical, Some(_))));
    assert_eq!(
        firing(&system),
        ["certificate 10.0.0.1,certificate b,certificate c,quorum"]
    );
}

#[test]
fn failed_database_opens_one_incident_whenever_its_service_stops_being_ready() {
    for buckets in [0, 4, 20] {
        let mut system = warm(19);
        system.fault = ("database", 0.0, 1.0);
        system.run(buckets);
        system.checks = vec![lost("shop")];
        assert_eq!(first_cause(&mut system), "database database");
        system.load = 0;
        system.run(70);
        assert_eq!(first_cause(&mut system), "database database");
    }
}

#[test]
fn services_that_are_lost_together_open_one_incident() {
    let mut system = warm(20);
    for (service, buckets) in [("a", 1), ("b", 5), ("c", 5)] {
        system.checks.push(lost(service));
        system.run(buckets);
    }
    assert_eq!(firing(&system), ["service ,service", "service"]);
}
