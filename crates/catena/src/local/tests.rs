//! Tests of the settings, the help and the ports.

use std::path::Path;

use anyhow::Result;
use catena_app::module::{Examples, Source, Values};
use clap::{Args, Command, FromArgMatches};

use super::{Mode, ReservedPort, ServiceFlags, ServicePorts, examples};
use crate::run::settings::all_settings;

/// Reads flags and variables, each separated by spaces.
fn read(mode: Mode, flags: &str, variables: &str) -> Result<(Values, Vec<String>)> {
    let command = ServiceFlags::augment_args(Command::new("up").no_binary_name(true));
    let matches = command.try_get_matches_from(flags.split_whitespace())?;
    let variables = variables.split(' ').filter_map(|it| it.split_once('='));
    let variables = Vec::from_iter(variables.map(|(name, text)| (name.into(), text.into())));
    ServiceFlags::from_arg_matches(&matches)?.read(
        crate::run::settings::all_settings(),
        mode,
        Path::new("data"),
        &variables,
    )
}

fn values(flags: &str, variables: &str) -> Values {
    read(Mode::Up, flags, variables).unwrap().0
}

#[test]
fn every_setting_of_run_applies_or_is_refused_with_a_reason() {
    for setting in all_settings().iter() {
        let flag = format!("--{}", setting.flag());
        let result = read(Mode::Up, &format!("{flag}={}", setting.text), "");
        match (result, Mode::Up.refusal(setting)) {
            (Ok((values, _)), None) => assert_eq!(values.get(&setting.name).unwrap().origin, flag),
            (Ok(_), Some(_)) => panic!("{flag} is ignored"),
            (Err(error), Some(reason)) => assert!(error.to_string().ends_with(&reason), "{error}"),
            // Not every setting accepts an empty value.
            (Err(error), None) => {
                let expected = format!("invalid value \"\" for {flag}");
                assert!(error.to_string().starts_with(&expected), "{error}");
            }
        }
    }
}

#[test]
fn variables_apply_or_give_a_warning() {
    let variables =
        "CATENA_USER_AGE_MIN=18 CATENA_USER_AGE_MI=1 CATENA_REGISTRY=etcd CATENA_ENDPOINTS=a:1";
    let (values, warnings) = read(Mode::Dev, "", variables).unwrap();
    assert_eq!(values.text("user.age-min"), "18");
    assert!(values.given("registry").is_none() && values.given("endpoints").is_none());
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(warnings[0].contains("did you mean CATENA_USER_AGE_MIN?"));
    assert!(warnings[1].contains("CATENA_REGISTRY has no effect on `catena dev`: "));
}

#[test]
fn files_for_the_store_need_a_running_store() {
    assert!(read(Mode::ServicesOnly, "--cacert=/dev/null", "").is_ok());
    assert!(read(Mode::Up, "--cacert=/dev/null", "").is_err());
}

#[test]
fn documents_can_override_the_log_level_of_dev() {
    let (values, _) = read(Mode::Dev, "--log-level=error", "").unwrap();
    let level = values.get("log-level").unwrap();
    assert_eq!((level.text.as_str(), level.source), ("error", Source::File));
}

#[test]
fn language_follows_the_locale() {
    for (variables, language) in [
        ("", "en"),
        ("LANG=C.UTF-8", "en"),
        ("LANG=zh_CN.UTF-8 LC_ALL=POSIX", "en"),
        ("LANG=zh_CN.UTF-8 LC_ALL=", "zh"),
        ("LANG=de_DE@euro", "en"),
        ("LANG=en_US.UTF-8 LC_MESSAGES=zh_TW", "zh"),
        ("LANG=zh_CN.UTF-8 CATENA_LANGUAGE=en", "en"),
    ] {
        let values = values("", variables);
        assert_eq!(values.text("language"), language, "{variables}");
    }
}

#[test]
fn examples_use_tls_if_the_service_does() {
    let printed = examples(Examples::default(), &values("", ""), |name| {
        format!("grpcs://{name}:1")
    });
    assert!(printed.contains("https://console:1/console/"), "{printed}");
    assert!(!printed.contains("-plaintext"), "{printed}");
}

#[test]
fn port_flag_overrides_a_variable_and_conflicts_with_a_flag() {
    let values = values("--http-port=81", "CATENA_GATEWAY_LISTEN=:80");
    assert_eq!(values.text("gateway.listen"), "0.0.0.0:81");
    assert!(read(Mode::Up, "--http-port=81 --gateway-listen=:80", "").is_err());
}

#[test]
fn preferred_port_is_taken_only_if_it_is_available() {
    assert_eq!(values("", "").text("collector.listen"), "127.0.0.1:4318");

    // Other programs on this machine can have the real port.
    let port = framework::free_port();
    let address = format!("127.0.0.1:{port}");
    let assign = |flags: &str| {
        let mut values = values(
            &format!("--console-port=0 --chat-listen=127.0.0.1:0 {flags}"),
            "",
        );
        values.set_default("collector.listen", &address);
        let mut ports = ServicePorts::new(&values, 1, Vec::new()).unwrap();
        ports.assign(&mut values, 0).unwrap();
        (values.text("collector.listen") == address, ports)
    };
    assert!(!assign(&format!("--http-port={port}")).0);

    let (has_port, _first) = assign("");
    assert!(has_port && ReservedPort::reserve(port).is_err());

    let (has_port, second) = assign("");
    assert!(!has_port && second.notes.len() == 1);
    // A port that the user has chosen is never replaced.
    assert!(assign(&format!("--collector-port={port}")).0);
}

#[test]
fn variables_named_after_own_flags_give_a_warning() {
    let (_, warnings) = read(Mode::Up, "", "CATENA_DATA_DIR=a CATENA_HTTP_PORT=1").unwrap();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(warnings[1].ends_with("use --http-port"), "{warnings:?}");
}

#[test]
fn database_from_a_variable_gets_examples_only_on_request() {
    for (flags, expected) in [("", "false"), ("--payment-examples", "true")] {
        let values = values(flags, "CATENA_PAYMENT_DATABASE=sqlite:real.db");
        assert_eq!(values.text("payment.examples"), expected);
        assert_eq!(values.text("inventory.examples"), "true");
    }
}

#[test]
fn port_that_is_taken_for_ipv6_is_in_use() {
    if let Ok(taken) = std::net::TcpListener::bind("[::1]:0") {
        assert!(ReservedPort::reserve(taken.local_addr().unwrap().port()).is_err());
    }
}

#[test]
fn port_offset_moves_only_the_ports_that_nobody_has_set() {
    let moved = values("--port-offset=10000 --grpc-port=7000 --nacos", "");
    for (name, port) in [
        ("gateway.listen", 18080),
        ("gateway.nacos-listen", 18848),
        ("console.listen", 19000),
        ("collector.listen", 14318),
        ("user.listen", 7000),
        ("chat.listen", 60061),
    ] {
        assert_eq!(moved.text(name), format!("127.0.0.1:{port}"));
    }

    let error = read(Mode::Up, "--port-offset=20000", "").err().unwrap();
    assert!(
        error.to_string().contains("port 50051 past 65535"),
        "{error}"
    );
}
