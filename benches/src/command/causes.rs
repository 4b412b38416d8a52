//! `causes`: the ranking of causes on labelled faults.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;

use crate::{
    causes::{self, Outcome},
    output::Output,
};

/// Measure the ranking of causes on faults in the format of the PetShop data set
#[derive(Args, Debug)]
pub(crate) struct Causes {
    /// A scenario, or a directory of scenarios
    data: PathBuf,
    #[command(flatten)]
    output: Output,
}

impl Causes {
    /// Prints the report, and writes it to `causes.md`.
    pub(crate) fn run(self) -> Result<()> {
        let outcomes = causes::measure(&self.data)?;
        ensure!(
            !outcomes.is_empty(),
            "{} has no faults: expected graph.csv, noissue/, and train/ or test/",
            self.data.display()
        );

        let within = |places: usize| {
            let is_within = |it: &&Outcome| it.place.is_some_and(|place| place <= places);
            let (found, all) = (outcomes.iter().filter(is_within).count(), outcomes.len());
            format!("{found} of {all} faults ({} %)", found * 100 / all)
        };

        let mut out = format!(
            "# Ranking of causes\n\n\
             Commit {}. `cargo run --release -p catena-benches -- causes DIRECTORY` calls the function that ranks the causes of\n\
             [incidents](../../docs/operations/alerts.md). The faults are from the\n\
             [PetShop data set](https://github.com/amazon-science/petshop-root-cause-analysis), copyright Amazon.com, Inc. or its\n\
             affiliates, licensed under CC-BY-4.0.\n\n\
             The true cause is among the first three in **{}**, and first in {}.\n\n\
             The ranking was developed on the faults in the folders `train`, so its results on them do not predict those on other faults.\n\n\
             | fault | violated objective | place of the true cause |\n|---|---|--:|\n",
            framework::commit()?,
            within(3),
            within(1)
        );

        for outcome in &outcomes {
            let place = outcome.place.map_or("none".to_owned(), |it| it.to_string());
            out += &format!("| {} | {} | {place} |\n", outcome.fault, outcome.metric);
        }

        self.output.write("causes.md", &out)
    }
}
