//! `quick`: the working tree compared with an earlier commit.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use framework::programs::target_dir;
use tokio::runtime::Runtime;

use super::full;
use crate::{
    load::Op,
    machine::Machine,
    program,
    report::{Results, markdown},
    rounds::{Contender, Rounds},
    system::System,
};

/// Compare the working tree with an earlier commit
#[derive(Args, Debug)]
pub(crate) struct Quick {
    /// Commit to compare with (default: the last commit if the working tree has changes, else the
    /// one before it)
    #[arg(long)]
    before: Option<String>,
    /// Number of rounds
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 1.5)]
    seconds: f64,
}

const ONE_MEMBER: [(Op, usize); 9] = [
    (Op::Put, 1),
    (Op::Put, 64),
    (Op::Put, 1000),
    (Op::Get, 64),
    (Op::Get, 1000),
    (Op::Range, 64),
    (Op::Txn, 64),
    (Op::Swap, 64),
    (Op::Keepalive, 64),
];
const THREE_MEMBERS: [(Op, usize); 3] = [(Op::Put, 64), (Op::Put, 1000), (Op::Get, 64)];

impl Quick {
    /// Builds both versions, measures them in alternation, prints the report and writes it to the
    /// build's target directory.
    pub(crate) fn run(self) -> Result<()> {
        let revision = self.before.clone().map_or_else(before, Ok)?;
        println!("building {revision} and the working tree");
        let before = Contender {
            system: System::Before,
            program: Some(program::of_revision(&revision)?),
        };
        let contenders = vec![before, Contender::own(System::Catena)?];

        let start = Instant::now();
        let (runtime, machine) = (Runtime::new()?, Machine::detect()?);
        let mut rounds = Rounds {
            runtime: &runtime,
            contenders,
            measured: Vec::new(),
        };

        let length = Duration::from_secs_f64(self.seconds);
        for round in 0..self.rounds {
            rounds.closed(round, 1, &ONE_MEMBER, length)?;
            rounds.closed(round, 3, &THREE_MEMBERS, length)?;
        }

        let results = Results {
            machine,
            against: vec![System::Before],
            benchmarks: rounds.measured,
            scenarios: Vec::new(),
            minutes: full::minutes(start),
        };
        let dir = target_dir().join("benches");
        results.write(&dir, "quick")?;
        println!("\n{}\nwritten to {}", markdown(&results), dir.display());
        Ok(())
    }
}

/// The commit to compare with by default.
fn before() -> Result<String> {
    let changed = !framework::git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty();
    Ok(if changed { "HEAD" } else { "HEAD~1" }.to_owned())
}
