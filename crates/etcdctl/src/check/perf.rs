//! `etcdctl check perf`, with the workloads and limits of etcdctl.

use std::time::Duration;

use super::workload::{Measurement, Workload, WorkloadFlags, Writes};
use crate::{failure::Failure, globals::GlobalFlags, output::print_bytes};

const SECONDS: u32 = 60;

/// The part of the requested rate that the cluster must exceed.
const THROUGHPUT_MIN: f64 = 0.9;

/// Limits for the slowest write and for the standard deviation of all writes, in seconds.
const SLOWEST_MAX: f64 = 0.5;
const DEVIATION_MAX: f64 = 0.1;

/// Arguments of `check perf`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PerfCommand {
    /// Prefix of the keys that the check writes and deletes
    #[arg(long, default_value = "/etcdctl-check-perf/")]
    prefix: String,

    #[command(flatten)]
    flags: WorkloadFlags,
}

impl PerfCommand {
    pub(super) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let rate = self.flags.select([150, 1000, 8000, 15_000])?;
        let workload = Workload::prepare(globals, &self.flags, &self.prefix).await?;
        crate::print_to_stderr(format_args!(
            "Sending {rate} writes/s for {SECONDS} seconds"
        ));

        let writes = Writes {
            count: rate * SECONDS,
            duration: Some(Duration::from_secs(SECONDS.into())),
            key_bytes: 256,
            value_bytes: 1024,
        };
        let measurement = workload.write(writes).await?;

        // The result is also of interest if the cluster is too slow to delete the keys.
        let cleaned = workload.clean_up().await;
        let (report, has_passed) = report(&measurement, rate);
        print_bytes(report.as_bytes())?;
        cleaned?;
        has_passed.then_some(()).ok_or_else(|| Failure::error(""))
    }
}

/// etcdctl's report, and whether the cluster has passed.
fn report(measurement: &Measurement, rate: u32) -> (String, bool) {
    let latencies = || measurement.latencies.iter().copied();
    let count = measurement.latencies.len() as f64;
    let throughput = count / measurement.elapsed.as_secs_f64();
    let slowest = latencies().fold(0.0, f64::max);
    let mean = latencies().sum::<f64>() / count.max(1.0);
    let squares = latencies().fold(0.0, |sum, latency| sum + (latency - mean).powi(2));
    let deviation = (squares / count.max(1.0)).sqrt();

    let mut text = measurement.error_lines();
    let mut has_passed = text.is_empty();
    for (is_met, if_met, if_missed, value) in [
        (
            throughput > THROUGHPUT_MIN * f64::from(rate),
            "PASS: Throughput is",
            "FAIL: Throughput too low:",
            format!("{throughput:.0} writes/s"),
        ),
        (
            slowest <= SLOWEST_MAX,
            "PASS: Slowest request took",
            "Slowest request took too long:",
            format!("{slowest:.6}s"),
        ),
        (
            deviation <= DEVIATION_MAX,
            "PASS: Stddev is",
            "Stddev too high:",
            format!("{deviation:.6}s"),
        ),
    ] {
        text += &format!("{} {value}\n", if is_met { if_met } else { if_missed });
        has_passed &= is_met;
    }
    text += if has_passed { "PASS\n" } else { "FAIL\n" };
    (text, has_passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measurement(latencies: &[f64]) -> Measurement {
        Measurement {
            latencies: latencies.to_vec(),
            elapsed: Duration::from_secs(1),
            ..Measurement::default()
        }
    }

    #[test]
    fn fast_cluster_passes() {
        let text = "PASS: Throughput is 2 writes/s\nPASS: Slowest request took 0.030000s\n\
                    PASS: Stddev is 0.010000s\nPASS\n";
        assert_eq!(report(&measurement(&[0.01, 0.03]), 2), (text.into(), true));
    }

    #[test]
    fn each_missed_limit_fails_the_check() {
        let mut with_error = measurement(&[0.01, 0.01]);
        with_error.errors.insert("no leader".to_owned(), 3);
        for (measurement, line) in [
            (measurement(&[]), "FAIL: Throughput too low: 0 writes/s"),
            (measurement(&[0.6, 0.6]), "took too long: 0.600000s"),
            (measurement(&[0.0, 0.4]), "Stddev too high: 0.200000s"),
            (with_error, "FAIL: ERROR(no leader) -> 3"),
        ] {
            let (text, has_passed) = report(&measurement, 2);
            assert!(text.contains(line) && text.ends_with("\nFAIL\n"), "{text}");
            assert!(!has_passed);
        }
    }
}
