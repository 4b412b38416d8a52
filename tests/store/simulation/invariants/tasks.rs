//! The tasks of running and ended processes.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    cluster::{Cluster, PauseControl},
    sim,
};

/// Time within which the tasks of an ended process must end. No call waits longer for another
/// member.
const GONE_WITHIN: Duration = Duration::from_secs(20);

/// Processes that may still have running tasks, by member and process number.
#[derive(Default)]
pub(super) struct ProcessTasks(BTreeMap<(u64, u64), Tasks>);

struct Tasks {
    tasks: PauseControl,
    /// When the process was found to have ended.
    ended: Option<Duration>,
}

impl ProcessTasks {
    pub(super) fn add(&mut self, process: (u64, u64), tasks: PauseControl) {
        self.0.insert(process, Tasks { tasks, ended: None });
    }

    /// Checks that no task outlives its process for long.
    pub(super) fn check(&mut self, cluster: &Cluster) {
        self.update(cluster);
        for ((id, process_number), process) in &self.0 {
            let Some(ended) = process.ended else {
                continue;
            };
            assert!(
                sim::now() < ended + GONE_WITHIN,
                "simulation invariant 22: process {process_number} of member {id:x} has ended, but tasks still run: {:?}",
                process.tasks.all_tasks()
            );
        }
    }

    pub(super) fn ended_are_gone(&mut self, cluster: &Cluster) -> bool {
        self.update(cluster);
        self.0.values().all(|process| process.ended.is_none())
    }

    /// Marks ended processes, and forgets those without running tasks.
    fn update(&mut self, cluster: &Cluster) {
        for ((id, process_number), process) in &mut self.0 {
            if process.ended.is_none() && cluster.process_number(*id) != *process_number {
                process.ended = Some(sim::now());
            }
        }
        self.0
            .retain(|_, process| process.ended.is_none() || !process.tasks.all_tasks().is_empty());
    }
}
