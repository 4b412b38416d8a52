//! `orders`: the order chain of `catena up`, and the SQL queue.

use std::{fs, path::PathBuf};

use anyhow::Result;
use clap::Args;

use crate::{
    machine::Machine,
    orders::{self, Chain},
    program,
};

/// Measure the order chain of `catena up` at a fixed rate, and the SQL queue
#[derive(Args, Debug)]
pub(crate) struct Orders {
    /// Orders per second
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Orders in each part, after which the sizes are measured
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..))]
    orders: u32,
    /// Number of parts
    #[arg(long, default_value_t = 10)]
    parts: u32,
    /// Keep the databases and the queue in PostgreSQL, and write `orders-postgres.md`
    #[arg(long)]
    postgres: bool,
    /// Directory for the report
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/results"))]
    output: PathBuf,
}

impl Orders {
    /// Prints the report, and writes it to `orders.md`.
    #[tokio::main]
    pub(crate) async fn run(self) -> Result<()> {
        let Machine {
            commit, cpu, cores, ..
        } = Machine::detect()?;
        let mut out = format!(
            "# Order chain\n\n\
             Commit {commit}, {cpu} ({cores} cores, shared with the load generator).\n\n\
             `catena up` runs three members with all services and traces on {}, and syncs every commit. Queue and barrier have a retention of 10 s.\n\
             Orders of one item from 100 users go to the three gateways at {} per second. The time of an order begins when its request is\n\
             due, and ends when the notification service stores its confirmation. CPU and memory are those of the three processes. The\n\
             sizes are the rows at the end of each part.\n\n\
             | orders | confirmed per second | p50 ms | p99 ms | CPU ms per order | memory MiB | outbox | barrier | queue | store revision |\n\
             |--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n",
            if self.postgres {
                "PostgreSQL"
            } else {
                "SQLite"
            },
            self.rate
        );

        let chain = Chain::start(&program::of_working_tree()?, self.postgres).await?;
        for part in 0..self.parts {
            let row = chain
                .measure(part * self.orders..(part + 1) * self.orders, self.rate)
                .await?;
            println!("{row}");
            out = format!("{out}{row}\n");
        }

        drop(chain);
        if !self.postgres {
            let rate = orders::queue_rate().await?;
            out += &format!(
                "\nThe SQL queue on SQLite carries **{rate:.0} messages per second**: one task publishes 100,000 messages of 500 bytes in batches\n\
                 of 100, while another receives them and commits each batch.\n"
            );
        }
        fs::create_dir_all(&self.output)?;

        let name = if self.postgres {
            "orders-postgres.md"
        } else {
            "orders.md"
        };
        fs::write(self.output.join(name), &out)?;
        println!("\n{out}\nwritten to {}", self.output.display());
        Ok(())
    }
}
