//! Executes the same random operations on Catena and on etcd 3.7.1, and compares the responses.
//!
//! ```text
//! tests/run differential    8,000 operations with a random seed
//! … --ops 200000 --seed 7                        more operations, with a given seed
//! … --ops 900 --seed 7 --only 3,17               only these operations
//! … --auth --ops 50000 --seed 7                  users, roles and permissions instead of keys
//! … --certificates --ops 50000                   the same over TLS, with certificates as users
//! … --subject etcd                               compares etcd with itself, to validate the comparison
//! … --subject etcd-3.5                           must find differences
//! ```
//!
//! After a difference, the operations are reduced to the necessary ones and printed, with the
//! command that repeats them.

mod auth;
mod expected_events;
mod generate;
mod instance;
mod operation;
mod render;
mod run;
mod shrink;

use std::{env, process::ExitCode};

use anyhow::{Context, Result, bail};
use auth::Credentials;
use framework::{Suite, Target, programs::Release};
use run::Difference;
use tokio::runtime;

const OPS: usize = 8_000;
const AUTH_OPS: usize = 1_000;

struct Settings {
    ops: usize,
    seed: u64,
    only: Option<Vec<usize>>,
    subject: Target,
    /// Selects the comparison of authentication.
    auth: Option<Credentials>,
}

fn main() -> Result<ExitCode> {
    if let Some(settings) = Settings::read(env::args().skip(1))? {
        run_comparison(&settings)?;
        return Ok(ExitCode::SUCCESS);
    }

    let mut suite = Suite::from_args();
    suite.add("differential".to_owned(), || {
        run_comparison(&Settings::default())
    });

    for (name, credentials) in [
        ("authentication", Credentials::Tokens),
        ("client_certificates", Credentials::Certificates),
    ] {
        suite.add(name.to_owned(), move || {
            run_comparison(&Settings {
                ops: AUTH_OPS,
                auth: Some(credentials),
                ..Settings::default()
            })
        });
    }
    Ok(suite.run())
}

fn run_comparison(settings: &Settings) -> Result<()> {
    let runtime = runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(compare(settings))
}

/// Fails if there is a difference.
async fn compare(settings: &Settings) -> Result<()> {
    let Settings {
        ops, seed, subject, ..
    } = *settings;
    let reference = Target::Etcd(Release::V37);
    if let Some(credentials) = settings.auth {
        return auth::compare(reference, subject, credentials, seed, ops).await;
    }
    println!("comparing {subject} with {reference}: {ops} operations, seed {seed}");

    let operations = generate::operations(seed, ops);
    let kept = settings.only.clone().unwrap_or_else(|| (0..ops).collect());
    let steps: Vec<_> = kept
        .iter()
        .filter_map(|index| operations.get(*index).cloned())
        .collect();
    let Some(difference) = run::run(reference, subject, &steps).await? else {
        println!("no difference");
        return Ok(());
    };

    println!(
        "difference at operation {}:\n{}\nremoving unnecessary operations",
        difference.index, difference.text
    );

    let (kept, difference) =
        shrink::shrink(reference, subject, &operations, kept, difference).await?;
    print(settings, &kept, &difference);
    bail!("{subject} differs from {reference}")
}

fn print(settings: &Settings, kept: &[usize], difference: &Difference) {
    for step in &difference.steps {
        println!("{}", without_defaults(&format!("{step:?}")));
    }
    println!("{}", difference.text);
    let only = kept
        .iter()
        .map(usize::to_string)
        .collect::<Vec<_>>()
        .join(",");
    let (ops, seed) = (settings.ops, settings.seed);
    println!("repeat with: tests/run differential --ops {ops} --seed {seed} --only {only}");
}

/// Removes fields with default values, to keep the output readable.
fn without_defaults(step: &str) -> String {
    const DEFAULTS: [&str; 21] = [
        ", range_end: b\"\"",
        ", limit: 0",
        ", revision: 0",
        ", sort_order: None",
        ", sort_target: Key",
        ", serializable: false",
        ", keys_only: false",
        ", count_only: false",
        ", min_mod_revision: 0",
        ", max_mod_revision: 0",
        ", min_create_revision: 0",
        ", max_create_revision: 0",
        ", lease: 0",
        ", prev_kv: false",
        ", ignore_value: false",
        ", ignore_lease: false",
        ", start_revision: 0",
        ", progress_notify: false",
        ", filters: []",
        ", watch_id: 0",
        ", fragment: false",
    ];

    DEFAULTS
        .iter()
        .fold(step.to_owned(), |step, default| step.replace(default, ""))
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            ops: OPS,
            seed: rand::random(),
            only: None,
            subject: Target::Catena,
            auth: None,
        }
    }
}

impl Settings {
    /// Parses the arguments. Returns `None` if they are those of the test harness.
    fn read(args: impl Iterator<Item = String>) -> Result<Option<Self>> {
        const OPTIONS: [&str; 6] = [
            "--auth",
            "--certificates",
            "--ops",
            "--seed",
            "--only",
            "--subject",
        ];

        let args: Vec<_> = args.collect();
        if !args.iter().any(|arg| OPTIONS.contains(&arg.as_str())) {
            return Ok(None);
        }

        let mut settings = Self::default();
        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let mut value = || {
                args.next()
                    .with_context(|| format!("{arg} requires a value"))
            };
            match arg.as_str() {
                "--auth" => settings.auth = Some(Credentials::Tokens),
                "--certificates" => settings.auth = Some(Credentials::Certificates),
                "--ops" => settings.ops = value()?.parse()?,
                "--seed" => settings.seed = value()?.parse()?,
                "--only" => {
                    let indexes = value()?;
                    settings.only = Some(
                        indexes
                            .split(',')
                            .map(str::parse)
                            .collect::<Result<_, _>>()?,
                    );
                }
                "--subject" => {
                    settings.subject = match value()?.as_str() {
                        "etcd" => Target::Etcd(Release::V37),
                        "etcd-3.5" => Target::Etcd(Release::V35),
                        "catena" => Target::Catena,
                        other => bail!("unknown subject {other}"),
                    };
                }
                other => bail!("unknown option {other}"),
            }
        }
        Ok(Some(settings))
    }
}
