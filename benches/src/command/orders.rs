//! `orders`: the order chain of `catena up`.

use anyhow::{Context, Result};
use clap::Args;

use crate::{machine::Machine, orders::Chain, output::Output, program, report::Spread};

/// Measure the order chain of `catena up` at a fixed rate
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
    #[command(flatten)]
    output: Output,
}

impl Orders {
    /// Prints the report, and writes it to `orders.md`.
    #[tokio::main]
    pub(crate) async fn run(self) -> Result<()> {
        let machine = Machine::detect()?;
        let mut out = format!(
            "# Order chain\n\n\
             {machine}\n\n\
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
        let mut p99_ms = Vec::new();
        for part in 0..self.parts {
            let (row, p99) = chain
                .measure(part * self.orders..(part + 1) * self.orders, self.rate)
                .await?;
            println!("{row}");
            out = format!("{out}{row}\n");
            p99_ms.push(1e3 * p99.as_secs_f64());
        }

        let p99_ms = Spread::of(p99_ms).context("there is no part")?;
        out += &format!(
            "\n| orders per second | p99 of the parts, ms |\n|--:|--:|\n| {} | {p99_ms:.0} |\n",
            self.rate
        );

        let name = if self.postgres {
            "orders-postgres.md"
        } else {
            "orders.md"
        };
        self.output.write(name, &out)
    }
}
