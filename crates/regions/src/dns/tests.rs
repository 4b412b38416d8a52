//! Responses, as they are on the wire.

use std::time::Duration;

use hickory_proto::{
    op::{Edns, Message, OpCode, Query, ResponseCode},
    rr::{
        Name, RecordType,
        rdata::opt::{EdnsCode, EdnsOption},
    },
};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tokio::time::Instant;

use super::{
    rate_limit::{RESPONSES_MAX, RateLimit, Verdict},
    zone::{Zone, respond},
};
use crate::{snapshot::State, tests::plan};

const NAME: &str = "shop.example.com.";

/// The zone of the server in the region `c`.
fn zone(down: &[&str]) -> Zone {
    let state = State {
        plan: plan(),
        down: down.iter().map(ToString::to_string).collect(),
        ..State::default()
    };
    Zone::new("c", &state).unwrap()
}

fn query(name: &str, kind: RecordType, subnet: Option<&str>) -> Message {
    let mut request = Message::query();
    request.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    if let Some(subnet) = subnet {
        let options = request.edns.insert(Edns::new()).options_mut();
        options.insert(EdnsOption::Subnet(subnet.parse().unwrap()));
    }
    request
}

fn ask(zone: &Zone, request: &Message, source: &str) -> Message {
    let request = request.to_vec().unwrap();
    let (response, _) = respond(Some(zone), &request, source.parse().unwrap()).unwrap();
    Message::from_vec(&response.to_vec().unwrap()).unwrap()
}

#[test]
fn clients_get_the_nearest_region_that_is_up() {
    use RecordType::{A, AAAA};

    for (down, kind, source, subnet, answer, scope) in [
        (&[][..], A, "10.1.0.9", None, "10.0.0.1", None),
        (&[], A, "10.1.2.9", None, "10.0.0.2", None),
        (&[], A, "192.0.2.1", None, "10.0.0.3", None),
        (&[], AAAA, "fd02::1", None, "fd00::2", None),
        (
            &[],
            A,
            "10.1.2.9",
            Some("10.1.7.0/24"),
            "10.0.0.1",
            Some(24),
        ),
        // This subnet begins with the network of `b`, but is larger.
        (
            &[],
            A,
            "10.1.2.9",
            Some("10.1.2.0/23"),
            "10.0.0.1",
            Some(24),
        ),
        (&[], A, "10.1.0.9", Some("fd02::/56"), "10.0.0.2", Some(32)),
        (&[], A, "10.1.2.9", Some("0.0.0.0/0"), "10.0.0.2", Some(0)),
        (&[], AAAA, "10.1.2.9", Some("10.1.7.0/24"), "", Some(24)),
        (&["a"], A, "10.1.0.9", None, "10.0.0.3", None),
        (&["a", "c"], A, "10.1.0.9", None, "10.0.0.2", None),
        (&["a", "b", "c"], A, "10.1.0.9", None, "10.0.0.1", None),
    ] {
        let response = ask(&zone(down), &query(NAME, kind, subnet), source);
        let found = String::from_iter(response.answers.iter().map(|it| it.data.to_string()));
        let found_scope = match response
            .edns
            .as_ref()
            .and_then(|it| it.option(EdnsCode::Subnet))
        {
            Some(EdnsOption::Subnet(subnet)) => Some(subnet.scope_prefix()),
            Some(_) | None => None,
        };

        assert_eq!(
            (&*found, found_scope),
            (answer, scope),
            "{down:?} {source} {subnet:?}"
        );
    }
}

#[test]
fn other_questions_get_the_answers_of_an_authoritative_server() {
    use ResponseCode::{NXDomain, NoError, Refused};

    for (name, kind, expected) in [
        (NAME, RecordType::NS, (NoError, 2, 0)),
        (NAME, RecordType::SOA, (NoError, 1, 0)),
        (NAME, RecordType::HTTPS, (NoError, 0, 1)),
        (NAME, RecordType::CAA, (NoError, 0, 1)),
        (NAME, RecordType::AXFR, (Refused, 0, 0)),
        ("www.shop.example.com.", RecordType::A, (NXDomain, 0, 1)),
        ("example.com.", RecordType::A, (Refused, 0, 0)),
        ("myshop.example.com.", RecordType::A, (Refused, 0, 0)),
    ] {
        let response = ask(&zone(&[]), &query(name, kind, None), "10.1.0.9");
        let (head, counts) = (
            response.metadata,
            [response.answers.len(), response.authorities.len()],
        );
        assert_eq!(
            (head.response_code, counts[0], counts[1]),
            expected,
            "{name} {kind}"
        );
        assert_eq!(
            (head.authoritative, head.recursion_available),
            (expected.0 != Refused, false)
        );
    }
}

#[test]
fn letter_case_of_the_question_is_kept() {
    let name = "sHoP.ExAmPlE.cOm.";
    let response = ask(&zone(&[]), &query(name, RecordType::A, None), "10.1.0.9");
    assert_eq!(
        [&response.queries[0].name, &response.answers[0].name].map(Name::to_ascii),
        [name; 2]
    );
}

#[test]
fn unsupported_requests_get_their_codes() {
    let code = |change: fn(&mut Message)| {
        let mut request = query(NAME, RecordType::A, None);
        change(&mut request);
        u16::from(ask(&zone(&[]), &request, "10.1.0.9").metadata.response_code)
    };
    assert_eq!(code(|it| it.queries.clear()), 1);
    assert_eq!(code(|it| it.metadata.op_code = OpCode::Update), 4);
    assert_eq!(
        code(|it| _ = it.edns.insert(Edns::new()).set_version(1)),
        16
    );
}

#[test]
fn malformed_subnets_get_formerr_with_edns() {
    for (option, code) in [
        (&[0, 1, 24, 0, 10, 1, 7][..], ResponseCode::NoError),
        (&[0, 3, 0, 0], ResponseCode::FormErr),
        (&[0, 1, 33, 0, 10, 1, 7, 0, 0], ResponseCode::FormErr),
        (&[0, 1, 24, 0, 10, 1], ResponseCode::FormErr),
        (&[0, 1, 24, 0, 10, 1, 7, 0], ResponseCode::FormErr),
        (&[0, 1, 23, 0, 10, 1, 7], ResponseCode::FormErr),
        (&[0, 1, 24, 24, 10, 1, 7], ResponseCode::FormErr),
        (&[], ResponseCode::FormErr),
    ] {
        let mut request = query(NAME, RecordType::A, None);
        let options = request.edns.insert(Edns::new()).options_mut();
        options.insert(EdnsOption::Unknown(8, option.to_vec()));
        let response = ask(&zone(&[]), &request, "10.1.0.9");
        assert_eq!(response.metadata.response_code, code, "{option:?}");
        assert!(response.edns.is_some() && response.queries == request.queries);
    }
}

#[test]
fn damaged_queries_get_a_response_or_none() {
    let (zone, mut rng, mut responses) = (zone(&[]), SmallRng::seed_from_u64(1), 0);
    let valid = query(NAME, RecordType::A, Some("10.1.7.0/24"))
        .to_vec()
        .unwrap();
    for _ in 0..5000 {
        let mut bytes = valid.clone();
        bytes[rng.random_range(0..valid.len())] = rng.random();
        if let Some((response, _)) = respond(Some(&zone), &bytes, [10, 1, 0, 9].into())
            && let Ok(response) = response.to_vec()
        {
            responses += 1;
            assert!(
                respond(Some(&zone), &response, [10, 1, 0, 9].into()).is_none(),
                "servers would loop"
            );
        }
    }
    assert!(responses > 1000, "{responses}");
}

#[test]
fn each_network_gets_a_limited_number_of_responses_in_a_second() {
    let now = Instant::now();
    let mut limit = RateLimit::new(now);
    let verdicts = Vec::from_iter(
        (0..RESPONSES_MAX + 100).map(|it| limit.admit([192, 0, 2, it as u8].into(), now)),
    );
    let count = |verdict| verdicts.iter().filter(|it| **it == verdict).count() as u32;
    assert_eq!(
        [Verdict::Answer, Verdict::Truncate, Verdict::Drop].map(count),
        [RESPONSES_MAX, 50, 50]
    );

    // Two networks can share a counter.
    assert!((3..6).any(|it| limit.admit([192, 0, it, 1].into(), now) == Verdict::Answer));
    assert_eq!(
        limit.admit([192, 0, 2, 1].into(), now + Duration::from_secs(1)),
        Verdict::Answer
    );
}
