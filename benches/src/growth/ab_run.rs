//! A/B comparison: the cost of puts without and with an additional load, in alternating rounds.

use std::{net::SocketAddr, time::Duration};

use anyhow::Result;
use framework::Cluster;

use super::{
    Experiment, Goal,
    cost::{self, Cost},
    member_info::endpoints,
};
use crate::{
    load::{Op, Workload},
    process::Servers,
    rounds::DATASET,
};

/// Idle clients must not increase the cost of other requests noticeably.
const GOAL: Goal = Goal::AtMost(1.05);

/// Whether the additional load is present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variant {
    Without,
    With,
}

/// A member with the data set, and a workload of puts to it.
pub(super) struct MeasuredMember {
    _cluster: Cluster,
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) servers: Servers,
    puts: Box<dyn Workload>,
    length: Duration,
}

impl MeasuredMember {
    /// Starts the member. It also runs a first batch of puts, so that the memory they allocate is
    /// not attributed to the additional load.
    pub(super) fn start(experiment: &Experiment<'_>) -> Result<Self> {
        let cluster = experiment.start(1, &[])?;
        let (addresses, servers) = endpoints(&cluster.members[0])?;
        DATASET.write(&addresses, &servers)?;
        let mut putting = Self {
            puts: Op::Put.workload(&DATASET, 1, &addresses, &servers)?,
            _cluster: cluster,
            addresses,
            servers,
            length: experiment.sizes.length(),
        };
        putting.cost()?;
        putting.servers.wait_until_idle()?;
        Ok(putting)
    }

    /// Measures the cost of a put.
    pub(super) fn cost(&mut self) -> Result<Cost> {
        let (addresses, servers) = (&self.addresses, &self.servers);
        Cost::measure(self.length, &mut *self.puts, addresses, servers)
    }
}

/// Measures puts without and with the additional load `what`, in an order that alternates between
/// rounds. Records the cost without it, and the ratio of both.
pub(super) fn ab_run(
    experiment: &mut Experiment<'_>,
    what: &str,
    mut measure: impl FnMut(&mut Experiment<'_>, Variant) -> Result<Cost>,
) -> Result<()> {
    let (mut without, mut with) = (Vec::new(), Vec::new());
    for round in 0..experiment.sizes.rounds {
        experiment.progress(&format!(
            "round {} of {}",
            round + 1,
            experiment.sizes.rounds
        ));

        let mut order = [Variant::Without, Variant::With];
        order.rotate_left(round % 2);
        for state in order {
            let cost = measure(experiment, state)?;
            match state {
                Variant::Without => without.push(cost),
                Variant::With => with.push(cost),
            }
        }
    }

    cost::record(experiment, "put", &without);
    let what = format!("put with {what}, relative to none");
    cost::ratios(experiment, &what, &with, &without, Some(GOAL));
    Ok(())
}
