//! From the output of the load generators to the report.

use super::{
    Case, Proxy,
    load::{Summary, parse_h2load, parse_wrk},
    measure::{Outcome, Round},
    tables,
};

const WRK: &str = "\
Running 1s test @ http://127.0.0.1:9001/api/small
  1 threads and 4 connections
  Thread Stats   Avg      Stdev     Max   +/- Stdev
    Latency   256.01us  741.62us   7.17ms   92.99%
    Req/Sec    55.88k    11.44k   72.79k    70.00%
  Latency Distribution
     50%   51.00us
     75%   70.00us
     90%  246.00us
     99%  970.00us
  55592 requests in 1.00s, 8.59MB read
Requests/sec:  55411.75
Transfer/sec:      8.56MB
";

const H2LOAD: &str = "\
finished in 1.00s, 2.00 req/s, 162B/s
requests: 2 total, 6 started, 2 done, 2 succeeded, 0 failed, 0 errored, 0 timeout
status codes: 2 2xx, 0 3xx, 0 4xx, 0 5xx
traffic: 162B (162) total, 98B (98) headers (space savings 50.51%), 28B (28) data
";

const H2LOAD_LOG: &str = "1798253981305713\t200\t119\n1798253981305708\t200\t2500\n";

fn outcome(case: Case, proxy: Proxy, cpu_us: [f64; 3], load: Summary) -> Outcome {
    Outcome {
        case,
        proxy,
        rounds: cpu_us.map(|cpu_us| Round { cpu_us, load }).into(),
        idle_connection_bytes: 1536.0,
        allocations: (proxy == Proxy::Catena).then_some(12.0),
    }
}

#[test]
fn only_loads_without_errors_are_reported() {
    for error in [
        "  Non-2xx or 3xx responses: 1",
        "  Socket errors: connect 0, read 1, write 0, timeout 0",
    ] {
        assert!(parse_wrk(&format!("{WRK}{error}")).is_err(), "{error}");
    }
    assert!(parse_h2load(&H2LOAD.replace("0 failed", "1 failed"), H2LOAD_LOG, 0).is_err());
    let without_message = H2LOAD.replace("28B (28)", "14B (14)");
    assert!(parse_h2load(&without_message, H2LOAD_LOG, 14).is_err());

    let wrk = parse_wrk(WRK).unwrap();
    let h2load = parse_h2load(H2LOAD, H2LOAD_LOG, 14).unwrap();
    assert_eq!((wrk.requests, h2load.requests), (55592, 2));
    let text = tables(&[
        outcome(Case::Small, Proxy::Catena, [11.0, 40.0, 33.0], wrk),
        outcome(Case::Small, Proxy::Nginx, [10.0, 20.0, 30.0], wrk),
        outcome(Case::Large, Proxy::Catena, [1.0; 3], wrk),
        outcome(Case::Grpc, Proxy::Catena, [8.0; 3], h2load),
        outcome(Case::Grpc, Proxy::Envoy, [10.0; 3], h2load),
    ]);
    for row in [
        "| small JSON | nginx | 20.0 | 1.10 (1.10–2.00) |",
        "| small JSON | Catena | 33.0 |  | 55412 | 0.97 | 1.5 | 12.0 |",
        "| gRPC passed through | Envoy | 10.0 | 0.80 (0.80–0.80) | 2 | 2.52 | 1.5 |  |",
    ] {
        assert!(text.contains(row), "{row} in {text}");
    }
}
