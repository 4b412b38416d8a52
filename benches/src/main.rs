//! Benchmarks: the same load on Catena, on two releases of etcd and on a minimal gRPC server, in
//! alternation on one machine.
//!
//! ```text
//! cargo run --release -p catena-benches -- one --op put --clients 64 --target catena
//! ```
//!
//! - [`wire`]: a gRPC client that uses only a few microseconds of CPU time per call;
//! - [`load`]: the load generator, with closed and open loops and the workloads;
//! - [`system`]: the systems under test, started with the tests' framework, and the [`baseline`];
//! - [`benchmark`]: one operation by a number of clients; [`rounds`]: all benchmarks on all
//!   systems in alternation;
//! - [`etcd_benchmark`]: three members under etcd's own load generator;
//! - [`scenario`]: watch latency, memory, maintenance, snapshots;
//! - [`growth`]: cost and memory with many keys, watchers, connections or leases, and a long log;
//! - [`kubernetes`]: three members under a real kube-apiserver;
//! - [`large_store`]: disk space and maintenance with gigabytes of data;
//! - [`micro`]: the components of a request;
//! - [`services`]: the gateway and the user service compared with minimal servers;
//! - [`orders`]: the order chain;
//! - [`soak`]: a mixed load on a whole system, which [`up`] starts;
//! - [`collector`]: the collector under a stream of spans;
//! - [`proxy`]: the gateway compared with nginx, HAProxy, Envoy and grpc-gateway;
//! - [`mesh`]: the control plane of the mesh with many proxies;
//! - [`nacos`]: clients of Nacos, on Catena and on Nacos;
//! - [`causes`]: the ranking of the causes of incidents;
//! - [`report`]: ratios, tables and plots; [`summary`]: the goals, and the README's table and chart.
//!
//! Only results of the same run are comparable, because the speed of a shared machine varies by a
//! factor of two within hours. Therefore no test asserts a duration.

#[cfg(not(target_os = "linux"))]
compile_error!("the benchmarks need Linux: they use epoll and /proc");

mod wire;

mod collector;
mod histogram;
mod orders;
mod partial_failure;
mod process;
mod scratch;
mod up;

mod load;

mod baseline;
mod program;
mod system;

mod benchmark;
mod machine;
mod report;
mod rounds;
mod scenario;

mod growth;

mod micro;

mod causes;
mod etcd_benchmark;
mod kubernetes;
mod large_store;
mod mesh;
mod nacos;
mod proxy;
mod services;
mod soak;

mod output;
mod summary;

mod command;

use anyhow::Result;
use clap::{Parser, Subcommand};
use mimalloc::MiMalloc;

use crate::{
    command::{
        Audit, Causes, EtcdBenchmark, Failover, Full, Growth, Idle, Kubernetes, Large, Mesh, Micro,
        Nacos, One, Orders, Proxy, Quick, Scenarios, Services, SoakRun, Spans,
    },
    scratch::Scratch,
};

/// The allocator of `catena`. The minimal servers use it too, so that only the servers differ.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The command line.
#[derive(Debug, Parser)]
#[command(about = "Benchmarks of Catena, compared with etcd and with a minimal gRPC server")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Complete comparison, about an hour; writes the report to benches/results
    Full(Full),
    /// Working tree compared with an earlier commit, under 3 minutes after both are built
    Quick(Quick),
    /// Three members under etcd's own `benchmark` tool, with and without TLS and a password, about
    /// 15 minutes; writes the report to benches/results
    EtcdBenchmark(EtcdBenchmark),
    /// The CPU time of a put with and without the audit log; writes the report to benches/results
    Audit(Audit),
    /// Clients of the other members when the leader is killed or frozen, about 15 minutes; writes the
    /// report to benches/results
    Failover(Failover),
    /// Disk space and maintenance of a store of 4 GB, compared with etcd; writes a report to
    /// benches/results
    Large(Large),
    /// Three members under a real kube-apiserver with 100 and 1,000 simulated nodes, about 12 minutes; writes
    /// the report to benches/results
    Kubernetes(Kubernetes),
    /// One operation on one system
    One(One),
    /// Scenarios on one system: watchers, a Kubernetes-like mix, a long history, a snapshot
    Scenarios(Scenarios),
    /// Growth: many keys, watchers, connections and leases, large values, a long log, a member that
    /// catches up
    Growth(Box<Growth>),
    /// Micro-benchmarks: log, apply, key index, event hub, encoding, the SQL queue
    Micro(Micro),
    /// Gateway and user service compared with minimal axum and tonic servers, about 2 minutes; writes
    /// the report to benches/results
    Services(Services),
    /// Gateway as a reverse proxy compared with nginx, HAProxy, Envoy and grpc-gateway, about 6
    /// minutes; writes the report to benches/results
    Proxy(Proxy),
    /// Order chain of `catena up`, about 12 minutes; writes the report to
    /// benches/results
    Orders(Orders),
    /// Idle `catena up` compared with three idle members of etcd, about 6 minutes; writes the report to
    /// benches/results
    Idle(Idle),
    /// Mixed load on `catena up` while members are killed, one hour; writes the report to benches/results
    Soak(SoakRun),
    /// Collector at 5,000 spans per second, about 5 minutes; writes the report to benches/results
    Spans(Spans),
    /// Control plane of the mesh with 1,000 services and 2,000 simulated proxies, about 2 minutes;
    /// writes the report to benches/results
    Mesh(Mesh),
    /// Catena compared with the server of Nacos, at 1,000 connections, about 20 minutes; writes the report to benches/results
    Nacos(Nacos),
    /// Ranking of causes on a directory of labelled faults; writes the report to benches/results
    Causes(Causes),
    /// Updates goals.md, and the README's table and chart, from the reports in benches/results
    Summary,
    /// Runs the servers for `services`
    #[command(subcommand, hide = true)]
    ServicesServer(services::Implementation),
    /// Runs the baseline server for the other commands
    #[command(hide = true, alias = "floor")]
    Baseline,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    // Server processes leave the cleanup to the command that started them.
    let hidden = matches!(
        arguments.command,
        Command::Baseline | Command::ServicesServer(_)
    );
    let _scratch = (!hidden).then(Scratch::new).transpose()?;

    match arguments.command {
        Command::Full(full) => full.run(),
        Command::Quick(quick) => quick.run(),
        Command::EtcdBenchmark(benchmark) => benchmark.run(),
        Command::Audit(audit) => audit.run(),
        Command::Failover(failover) => failover.run(),
        Command::Large(large) => large.run(),
        Command::Kubernetes(kubernetes) => kubernetes.run(),
        Command::One(one) => one.run(),
        Command::Scenarios(scenarios) => scenarios.run(),
        Command::Growth(growth) => growth.run(),
        Command::Micro(micro) => micro.run(),
        Command::Services(services) => services.run(),
        Command::Orders(orders) => orders.run(),
        Command::Idle(idle) => idle.run(),
        Command::Soak(soak) => soak.run(),
        Command::Spans(spans) => spans.run(),
        Command::Mesh(mesh) => mesh.run(),
        Command::Nacos(nacos) => nacos.run(),
        Command::Proxy(proxy) => proxy.run(),
        Command::Causes(causes) => causes.run(),
        Command::ServicesServer(implementation) => services::serve(implementation),
        Command::Summary => summary::write(),
        Command::Baseline => baseline::serve(),
    }
}
