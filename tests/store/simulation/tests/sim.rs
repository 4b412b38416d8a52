//! Tests of the simulation itself.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;

use crate::sim::{
    self, Options, SimRng,
    seeds::{STEPS, STEPS_MAX, record_panics, run},
    sleep, trace,
    trace::Retention,
    with_seeds,
};

/// Differences between two runs are reported, and equal runs have none.
pub(super) fn different_runs_of_a_seed_are_detected() {
    let counter = AtomicU64::new(0);
    let deterministic = async |rng: SimRng| {
        for _ in 0..3 {
            sleep(rng.micros(100)).await;
            trace(|| format!("draws {}", rng.below(1000)));
        }
    };
    let nondeterministic = async |rng: SimRng| {
        deterministic(rng).await;
        trace(|| format!("from outside: {}", counter.fetch_add(1, Ordering::Relaxed)));
    };

    let [one, again, other] = [7, 7, 8].map(|seed| run(&deterministic, seed, Retention::All));
    assert_eq!(one.trace.difference(&again.trace), None);
    assert_eq!(one.trace.hash(), again.trace.hash());
    assert!(
        one.trace.difference(&other.trace).is_some(),
        "another seed gave the same run"
    );

    let [one, again] = [7, 7].map(|seed| run(&nondeterministic, seed, Retention::All));
    let difference = one.trace.difference(&again.trace).unwrap();
    assert!(difference.contains("differ after 3 events"), "{difference}");
    assert!(difference.contains("from outside: 1"), "{difference}");
    assert_ne!(one.trace.hash(), again.trace.hash());
}

/// A panic in a task fails the run promptly, even if no other task joins it.
pub(super) fn a_panic_of_a_task_fails_the_run() {
    let scenario = async |_: SimRng| {
        sim::spawn(async {
            trace(|| "goes wrong".to_owned());
            panic!("as it should");
        });
        sleep(Duration::from_secs(1_000_000)).await;
    };
    record_panics();
    let record = run(&scenario, 1, Retention::Last);
    let failure = record.failure().unwrap();
    assert!(failure.contains("goes wrong"), "{failure}");
}

/// A run fails if it never ends, or if its tasks are busy while time hardly passes.
pub(super) fn a_run_that_hangs_fails() {
    let waits = async |_: SimRng| loop {
        sleep(Duration::from_secs(1)).await;
    };
    let spins = async |_: SimRng| {
        // As if most steps had been made already.
        STEPS.with_borrow(|steps| steps.taken.store(STEPS_MAX - 1000, Ordering::Relaxed));
        loop {
            sleep(Duration::from_nanos(1)).await;
        }
    };
    record_panics();
    assert!(run(&waits, 1, Retention::Last).failure().is_some());
    assert!(run(&spins, 1, Retention::Last).failure().is_some());
}

/// The arguments of the simulation are separated from the others, and invalid ones are rejected.
pub(super) fn seed_arguments_are_separated_from_the_others() {
    let parse = |line: &str| Options::parse(line.split_whitespace().map(str::to_owned));
    let (options, others) = parse("wal --seeds 7 --exact --from=3 --trace").unwrap();
    let expected = Options {
        seeds: Some(7),
        from: 3,
        trace: true,
        twice: false,
    };
    assert_eq!(
        (options, others.join(" ")),
        (expected, "wal --exact".to_owned())
    );

    let (options, _) = parse("--seed 9").unwrap();
    assert_eq!((options.from, options.seeds), (9, Some(1)));
    assert!(parse("--seed x").is_err());
    assert!(parse("--seeds").is_err());
}

/// Tasks that wake at the same time run in the order in which they went to sleep.
pub(super) fn tasks_that_wake_together_keep_their_order() {
    with_seeds(3, async |rng: SimRng| {
        let order = Arc::new(Mutex::new(Vec::new()));
        let until = rng.micros(1000);
        for number in 0..20 {
            let order = order.clone();
            sim::spawn(async move {
                sim::sleep(until).await;
                order.lock().push(number);
            });
        }
        sim::sleep(until + Duration::from_micros(1)).await;
        assert_eq!(*order.lock(), (0..20).collect::<Vec<_>>());
    });
}
