//! Hostile and faulty clients: malformed input, floods, slow readers, overload.
//!
//! - [`invalid_requests`]: well-formed requests with invalid contents, answered like the real
//!   etcd does;
//! - [`size_limits`]: requests and transactions at each limit and just beyond it;
//! - [`malformed`]: malformed messages, invalid metadata;
//! - [`http2_frames`]: floods of HTTP/2 frames and protocol violations;
//! - [`connections`]: silent, slow and abandoned connections, too many of them, other protocols;
//! - [`api_floods`]: tens of thousands of streams, watches and leases;
//! - [`slow_readers`]: clients that request much and read nothing;
//! - [`peer_port`]: connections to the peer port that are not from members;
//! - [`overload`]: four times the load that the members can handle.
//!
//! Each case runs against members in processes of their own. The attacked member must stay up, its
//! memory must stay within a stated limit, other clients must be served, and refusals must be
//! logged: see [`testbed`].
//!
//! Not covered, because the features do not exist yet: authentication and TLS.

mod api_floods;
mod connections;
mod http2_frames;
mod invalid_requests;
mod malformed;
mod overload;
mod peer_port;
mod raw;
mod size_limits;
mod slow_readers;
mod testbed;

use std::process::ExitCode;

use framework::Suite;

fn main() -> ExitCode {
    // Each case runs members, a bystander and an attack. More than two at a time only slow each
    // other down.
    let mut suite = Suite::with_threads(2);

    // The slowest cases come first, so that the others run at the same time.
    let modules = [
        slow_readers::CASES,
        connections::CASES,
        peer_port::CASES,
        invalid_requests::CASES,
        size_limits::CASES,
        malformed::CASES,
        http2_frames::CASES,
        api_floods::CASES,
    ];

    for case in modules.into_iter().flatten() {
        suite.add(case.name().to_owned(), move || testbed::run(case));
    }
    for case in overload::CASES {
        suite.add_alone(case.name().to_owned(), move || testbed::run(case));
    }
    suite.run()
}
