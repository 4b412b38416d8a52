//! [`Report`]: the failover times in `benches/results/regions.md`.

use std::{collections::BTreeMap, fs, time::Duration};

use anyhow::Result;
use framework::{Tool, catena_binary};

/// For each kind of failure, the times until DNS has moved, and until writes succeed.
#[derive(Default)]
pub(super) struct Report(BTreeMap<&'static str, (Vec<Duration>, Vec<Duration>)>);

impl Report {
    pub(super) fn add(&mut self, failure: &'static str, dns: Duration, client: Duration) {
        let (dns_times, client_times) = self.0.entry(failure).or_default();
        dns_times.push(dns);
        client_times.push(client);
    }

    /// `pauses` are the times between the writes of two regions.
    pub(super) fn write(self, seed: u64, pauses: Vec<Duration>) -> Result<()> {
        let mut rows = String::new();
        for (failure, (dns, client)) in self.0 {
            rows += &format!("| {failure} | {} | {} |\n", spread(dns), spread(client));
        }

        let version = Tool::new(catena_binary()).run(&["version"])?.ok()?;
        let report = format!(
            "# Failover between regions

Written by `SEED={seed} tests/run system twenty_failures --nocapture`, which needs root and 15 minutes.
The program was {}.

Three [regions](../../docs/operations/regions.md) run in network namespaces on one machine, without added latency, and with BIND between the
client and their DNS servers. The client's region fails five times in each way, at random moments, and is often also the writer. The table
has the seconds from the failure until the result holds: median (lowest–highest).

| failure | the resolver names another region | the client's writes succeed in another region |
|---|--:|--:|
{rows}
Clients in all regions write throughout. At {} changes of the writer, {} s lay between the last write of one region and the first of the next.
",
            version.trim(),
            pauses.len(),
            spread(pauses),
        );
        println!("{report}");
        Ok(fs::write(
            framework::root().join("benches/results/regions.md"),
            report,
        )?)
    }
}

fn spread(mut times: Vec<Duration>) -> String {
    times.sort();
    let [median, low, high] = [times.get(times.len() / 2), times.first(), times.last()]
        .map(|time| time.map_or(0.0, Duration::as_secs_f64));
    format!("{median:.1} ({low:.1}–{high:.1})")
}
