//! The real clients of Nacos 2 and 3 on `catena up --nacos`, and a comparison with Nacos itself.
//!
//! The programs are installed into `target/peers`. That needs Java 25 with Maven, Go, Node, and python3 with
//! pip. Each case then runs in a network namespace of its own, with the usual ports.

mod clients;
mod cluster;
mod differential;
mod frameworks;
mod messages;
mod open_api;
mod program;

use std::{
    process::{Command, ExitCode, Stdio},
    time::Duration,
};

use anyhow::{Result, ensure};
use framework::{
    Suite, Tool,
    programs::{MissingProgram, NacosServer, Release, rerun_in_network_namespace},
    with_time_limit,
};

use crate::program::Library;

/// Time limit of a case.
const TIME_LIMIT: Duration = Duration::from_secs(900);

/// Time limit of one step of a case, on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);

/// Longer than the lease of a gateway, so that instances that nobody has taken over are gone.
const OUTAGE: Duration = Duration::from_secs(50);

type Installed = Result<Tool, MissingProgram>;

fn main() -> ExitCode {
    let mut suite = Suite::from_args();
    for library in Library::IN_OUTAGES.into_iter().chain([Library::Rust]) {
        let name = format!("clients::{library:?}::completes_a_session").to_lowercase();
        add(
            &mut suite,
            &name,
            move || library.install(),
            move |tool| clients::completes_a_session(library, tool),
        );
    }

    add(
        &mut suite,
        "clients::node::registers_and_finds_instances",
        program::install_node,
        clients::node_registers_and_finds_instances,
    );

    let all = || {
        Library::IN_OUTAGES
            .map(Library::install)
            .into_iter()
            .collect()
    };

    add(
        &mut suite,
        "clients::calls_outlive_the_leader_and_the_quorum",
        all,
        clients::calls_outlive_the_leader_and_the_quorum,
    );
    add(
        &mut suite,
        "frameworks::spring_example_on_catena",
        frameworks::install_spring,
        |java| frameworks::spring_example(java, String::new()),
    );

    add(
        &mut suite,
        "frameworks::spring_example_on_etcd",
        || Ok((frameworks::install_spring()?, Release::V37.programs()?)),
        |(java, etcd)| frameworks::spring_example(java, format!("--etcd {}", etcd.etcd.display())),
    );
    add(
        &mut suite,
        "frameworks::calls_of_spring_and_dubbo_outlive_the_leader",
        || Ok((frameworks::install_spring()?, frameworks::install_dubbo()?)),
        |(spring, dubbo)| frameworks::calls_outlive_the_leader(spring, dubbo),
    );

    add(
        &mut suite,
        "differential::same_responses_as_nacos",
        NacosServer::install,
        differential::same_responses_as_nacos,
    );
    suite.run()
}

/// Adds a case, which gets the programs that `install` returns.
fn add<T, F: Future<Output = Result<()>>>(
    suite: &mut Suite,
    name: &str,
    install: impl FnOnce() -> Result<T, MissingProgram> + Send + 'static,
    case: impl FnOnce(T) -> F + Send + 'static,
) {
    let test = name.to_owned();
    suite.add(name.to_owned(), move || {
        let programs = install()?;
        if let Some(command) = rerun_in_network_namespace()? {
            return run_case(command, &test);
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(with_time_limit(TIME_LIMIT, case(programs)))
    });
}

/// Runs a case in another process of this program.
fn run_case(mut command: Command, test: &str) -> Result<()> {
    let output = command
        // The programs live briefly, so they start faster without the optimising compiler.
        .env(
            "JAVA_TOOL_OPTIONS",
            "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
        )
        .args(["--exact", test])
        .stdin(Stdio::null())
        .output()?;

    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(
        output.status.success() && printed.contains(" 1 passed"),
        "{printed}"
    );
    Ok(())
}
