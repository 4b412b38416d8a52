//! Hosts and descriptions.

use super::fixtures::{
    ACCEPTED, BINARY, assert_outcome, describe, host, host_list, message, program,
};
use crate::model::{
    description::{Description, Draft, Orders},
    host::Host,
};

#[test]
fn hosts_have_one_spelling() {
    for (text, url, name) in [
        (" Db-1.Example. ", "https://db-1.example:1", "db-1.example"),
        ("10.0.0.1", "https://10.0.0.1:1", "10.0.0.1"),
        ("::ffff:10.0.0.1", "https://10.0.0.1:1", "10.0.0.1"),
        ("[FD00:0::1]", "https://[fd00::1]:1", "fd00__1"),
    ] {
        let host: Host = text.parse().unwrap();
        assert_eq!((&*host.url(1), &*host.member_name()), (url, name));
        assert_eq!(Host::from_member_name(name).unwrap(), host);
    }
}

#[test]
fn invalid_hosts_are_refused_with_the_cause() {
    let long = "a".repeat(64);
    for (cause, texts) in [
        ("empty", &["", "."][..]),
        ("scheme or a port", &["a:1", "https://a", "../a", "[::1]:1"]),
        ("letters", &["a b", "-a", "a..b", "*.a", "ü", "a_b", &long]),
        ("not an IPv4", &["10.0.0.256", "10.0.1", "010.0.0.1"]),
        ("reach", &["0.0.0.0", "::", "224.0.0.1", "fe80::1"]),
    ] {
        for text in texts {
            let error = message(text.parse::<Host>());
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
    assert!(!message("https://ann:secret@a".parse::<Host>()).contains("secret"));
}

#[test]
fn invalid_descriptions_are_refused_with_the_cause() {
    for (lines, cause) in [
        ("host = 'a'", "line 2: unknown field"),
        ("orders-on = 'c'", "orders-on names c, which is not"),
        ("orders-on = 'a:1'", "orders-on: invalid host"),
        ("orders-on = 'a'\ndatabase = 'mysql://d'", "not both"),
        ("database = 'sqlite:a.db'", "the database must be"),
        ("machines.c.zone = 'z'", "[machines] names c"),
        ("machines.10.0.0.1.zone = 'z'", "a host needs quotes"),
        ("settings = {zone = 'y', Zone = 'z'}", "zone is set twice"),
        ("settings.member.force-new-cluster = true", "one machine"),
        ("certificate-lifetime = '9d'", "needs auto-renew"),
    ] {
        assert_outcome(describe("a,b", lines), cause);
    }
}

#[test]
fn programs_need_a_free_name_and_a_url() {
    let valid = program("web", "https://a:1");
    for (lines, outcome) in [
        (valid.clone() + &program("web", "GRPC://b:1/"), ACCEPTED),
        (valid.clone() + &program("web", "http://A:2"), "twice"),
        (valid.clone() + "health = 'udp'", "invalid health: "),
        (valid.clone() + "stop-timeout = '25h'", "expected 0s to 24h"),
        (valid.replace("run", ""), "has an invalid command"),
        (
            valid.clone() + "calls = ['a', 'a']",
            "names a service twice",
        ),
        (
            valid.replace("url", "worker").replace("https://a:1", "a"),
            ACCEPTED,
        ),
        (valid.clone() + "worker = 'a'", "either url or worker"),
        (program("web", "ftp://a:1"), "invalid URL"),
        (program(&"w".repeat(26), "http://a:1"), "too long"),
        (program("member", "http://a:1"), "Catena itself"),
        (program("catena-collector", "http://a:1"), "Catena itself"),
        (program("collector", "http://a:1"), ACCEPTED),
    ] {
        assert_outcome(describe("a,b", &lines), outcome);
    }
}

#[test]
fn lifetime_is_from_a_minute_to_ten_years() {
    for (text, secs) in [
        ("59s", None),
        ("1m", Some(60)),
        ("3650D", Some(3650 * 86_400)),
        ("3651d", None),
        ("-1d", None),
    ] {
        let lines = format!("auto-renew = true\ncertificate-lifetime = '{text}'");
        let lifetime = describe("a", &lines).map(|parsed| parsed.renewal_lifetime.unwrap());
        assert_eq!(lifetime.ok(), secs, "{text}");
    }
}

#[test]
fn new_description_has_the_values_of_its_draft() {
    let mut draft = Draft {
        hosts: host_list("a,fd00::1"),
        orders: Orders::Database("mysql://\"\\\n# The keys of catena.toml".to_owned()),
        certificate_lifetime: Some("2m".to_owned()),
        ..Draft::default()
    };
    draft.settings.set("labels.My key", "\u{7f}");

    let description = draft.finish(BINARY.catalog).unwrap();

    assert_eq!(description.hosts, draft.hosts);
    assert_eq!(description.orders, draft.orders);
    assert_eq!(description.overrides(&host("a")), draft.settings);
    assert_eq!(description.renewal_lifetime, Some(120));
    assert!(description.heals);
}

#[test]
fn change_of_hosts_keeps_all_other_bytes() {
    let text = "hosts=[\"a\"] # Ours.\r\norders-on  =  \"a\"\r\n\
                [machines.\"a\"]\r\nx.a = 1.10\r\nzone = 'a'\r\nx.b = 2";
    let before = Description::parse(text.to_owned(), BINARY.catalog).unwrap();

    let after = before.with_hosts(&host_list("new"), &[(&host("a"), &host("new"))]);

    assert_eq!(after.unwrap().text, text.replace("\"a\"", "\"new\""));
}
