//! The checks of a long history take linear time.

use std::time::Duration;

use super::{
    super::{by_revision, linearizable},
    BugInjector,
    run::{Plan, history},
};

/// Far more than the one or two seconds that a check takes. Only a quadratic algorithm exceeds it.
const CPU_TIME_MAX: Duration = Duration::from_secs(60);

/// CPU time of this thread, which does not depend on the load of the machine.
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanoseconds = text.split(' ').next().and_then(|word| word.parse().ok());
    Duration::from_nanos(nanoseconds.unwrap_or(0))
}

#[test]
fn hundred_thousand_operations_are_checked_in_linear_time() {
    let (history, _) = history(Plan {
        seed: 1,
        operations: 100_000,
        bugs: BugInjector::none(),
    });
    for check in [by_revision, linearizable] {
        let begun = cpu_time();
        let verdict = check(&history);
        let took = cpu_time().saturating_sub(begun);
        println!("{took:?}: {verdict}");
        assert!(verdict.passed(), "{verdict}");
        assert!(took < CPU_TIME_MAX, "{took:?}");
    }
}
