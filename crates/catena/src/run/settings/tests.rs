//! Tests of what `catena run` adds to the settings of every program.

use std::{fs, path::Path, time::Duration};

use anyhow::Result;
use catena_app::module::normalize_arguments;
use catena_server::ServerConfig;
use clap::{CommandFactory, Parser};

use super::*;

#[derive(clap::Parser)]
struct CommandLine {
    #[command(flatten)]
    options: RunOptions,
}

/// Reads the arguments, which are separated by spaces, with a settings file and variables.
fn read(line: &str, file: &str, variables: &[(&str, &str)]) -> Result<SettingValues> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("catena.TOML");
    fs::write(&path, file).unwrap();
    let words = ["run", path.to_str().unwrap()].into_iter();
    let words = words.chain(line.split_whitespace());
    let line = CommandLine::parse_from(normalize_arguments(&CommandLine::command(), words));
    let pair = |(name, text): &(&str, &str)| ((*name).to_owned(), (*text).to_owned());
    SettingValues::read(
        &line.options,
        &variables.iter().map(pair).collect::<Vec<_>>(),
    )
}

/// The value of a setting and its source, without the directory of the file.
fn row(values: &SettingValues, name: &str) -> String {
    let row = values.explain().into_iter().find(|row| row[0] == name);
    let [_, text, origin] = row.unwrap_or_else(|| panic!("{name} is explained"));
    format!("{text} {}", origin.rsplit('/').next().unwrap())
}

fn member(values: &SettingValues) -> ServerConfig {
    match values.settings().unwrap().store {
        StoreSettings::Embedded(settings) => settings.server,
        StoreSettings::Remote(_) => panic!("the store is not embedded"),
    }
}

#[test]
fn all_defaults_are_valid() {
    // `auth` is off by default, but no value turns it off.
    for setting in all_settings()
        .iter()
        .filter(|it| it.name != "auth" && !it.key.is_refused)
    {
        let mut values = all_settings();
        values.set(
            &setting.name,
            &setting.text,
            catena_app::module::Source::Flag,
            &setting.name,
        );
        assert_eq!(
            (values.check(), values.text(&setting.name)),
            (Ok(()), &*setting.text)
        );
    }
}

#[test]
fn sources_have_the_documented_precedence() {
    let file = "services = ['gateway', 'user']\nnamespace = 'file'\n[user]\nlisten = '127.0.0.1:1'\nage-min = 18\n";
    let variables = [
        ("CATENA_NAMESPACE", "variable"),
        ("CATENA_USER_LISTEN", "127.0.0.1:3"),
    ];
    let values = read("--namespace=a --namespace flag", file, &variables).unwrap();
    let services = values.settings().unwrap().services;
    assert!(
        services
            .iter()
            .map(|module| module.name())
            .eq(["user", "gateway"])
    );

    assert_eq!(row(&values, "namespace"), "flag --namespace");
    assert_eq!(
        row(&values, "user.listen"),
        "127.0.0.1:3 CATENA_USER_LISTEN"
    );
    assert_eq!(row(&values, "user.age-min"), "18 catena.TOML: user.age-min");
    assert_eq!(row(&values, "user.database"), "sqlite:users.db default");
}

#[test]
fn other_namespaces_have_only_the_native_layout_by_default() {
    for (line, expected) in [
        ("", "kratos,grpc-naming,go-zero default"),
        ("--namespace=staging", "native default"),
        (
            "--namespace=staging --user-layouts=kratos",
            "kratos --user-layouts",
        ),
    ] {
        assert_eq!(row(&read(line, "", &[]).unwrap(), "user.layouts"), expected);
    }
}

#[test]
fn embedded_member_takes_server_settings() {
    let file = "registry = 'embedded'\n[member]\nname = 'a'\ndata-dir = 'file.etcd'\nelection-timeout = 500\n";
    let variables = [("ETCD_DATA_DIR", "variable.etcd")];
    let values = read("user --heartbeat-interval=20", file, &variables).unwrap();
    let member = member(&values);
    assert_eq!(
        (&*member.name, &*member.data_dir),
        ("a", Path::new("variable.etcd"))
    );
    assert_eq!(member.heartbeat, Duration::from_millis(20));
    assert_eq!(
        row(&values, "member.data-dir"),
        "variable.etcd ETCD_DATA_DIR"
    );
}

#[test]
fn addresses_are_derived_from_the_initial_cluster() {
    let cluster =
        "user --registry=embedded --initial-cluster=a=http://10.0.0.1:2380,b=http://b.example:2390";
    let read = |more: &str| read(&format!("{cluster} {more}"), "", &[]).unwrap();
    let values = read("--name=a");
    assert_eq!(member(&values).advertise_peer, ["http://10.0.0.1:2380"]);
    assert_eq!(member(&values).listen_peer[0].address(), "10.0.0.1:2380");
    assert_eq!(member(&values).listen_client[0].address(), "localhost:2379");
    assert_eq!(row(&values, "user.listen"), "127.0.0.1:50051 default");

    let values = read(
        "--name=b --insecure --listen-client-urls=http://0.0.0.0:2379 --chat-listen=127.0.0.1:1",
    );
    assert_eq!(member(&values).listen_peer[0].address(), "0.0.0.0:2390");
    assert_eq!(member(&values).advertise_client, ["http://b.example:2379"]);
    assert_eq!(values.host.as_deref(), Some("b.example"));
    assert_eq!(row(&values, "user.listen"), "0.0.0.0:50051 default");
    assert_eq!(row(&values, "chat.listen"), "127.0.0.1:1 --chat-listen");
    assert_eq!(row(&values, "gateway.listen"), "127.0.0.1:8080 default");
}

#[test]
fn configuration_file_of_etcd_is_refused_for_an_embedded_member() {
    let settings = |line| read(line, "", &[("ETCD_CONFIG_FILE", "/nonexistent.yml")])?.settings();
    let error = settings("user --registry=embedded")
        .err()
        .unwrap()
        .to_string();
    assert!(
        error.starts_with("ETCD_CONFIG_FILE is only for `catena server`"),
        "{error}"
    );
    // Other variables of etcd have no effect on a remote store either.
    settings("user").unwrap();
}

#[test]
fn errors_say_what_to_do() {
    #[rustfmt::skip]
    let cases = [
        ("", "", "nothing to run: name a service, as in `catena run user`"),
        ("shop", "", "unknown service \"shop\": expected gateway, user, chat"),
        ("user --data-dir=x", "", "--data-dir configures an embedded store member"),
        ("user --registry=embedded --endpoints=http://a:1", "", "--endpoints is for a remote store"),
        ("user --endpoints=a", "", "invalid value \"a\" for --endpoints"),
        ("user --endpoints=https://root:secret,x@db:2379", "", "\"https://db:2379\" for --endpoints: expected a scheme before each user"),
        ("user --user-age-min=300", "", "--user-age-min: expected a number of years from 0 to 255"),
        ("user --user-layouts=consul", "", "invalid value \"consul\" for --user-layouts: unknown layout"),
        ("user --namespace=Test", "", "invalid namespace name \"Test\": use 1 to 128"),
        ("user --user-listen=50051", "", "invalid value \"50051\" for --user-listen: expected a host and a port"),
        ("user --user-database=users.db", "", "database URL must begin with sqlite:"),
        ("gateway --gateway-listen=:43081", "", "such as 127.0.0.1:43081, or allow access with --insecure"),
        ("gateway --gateway-tls-key=a", "", "--gateway-tls-cert and --gateway-tls-key belong together"),
        ("gateway --gateway-tls-key=/no.key --gateway-tls-cert=/no.pem", "", "the gateway cannot serve HTTPS: cannot use /no.pem: "),
        ("user", "[user]\nlisen = 'a'", "catena.TOML, line 2: unknown setting \"user.lisen\"; did you mean user.listen?"),
        ("user", "[member]\nnme = 'a'", "catena.TOML: unknown setting \"nme\" in [member]"),
        ("user", "registry = 'zookeeper'", "catena.TOML: registry: expected embedded or etcd"),
        ("user", "\n[gateway]\nrequest-timeout = 5", "gateway.request-timeout: expected a duration above 0, with its unit"),
    ];

    for (line, file, words) in cases {
        let error = read(line, file, &[]).and_then(|values| values.settings());
        let error = format!("{:#}", error.err().unwrap());
        assert!(
            error.contains(words) && !error.contains("secret"),
            "{error}"
        );
    }
}

/// Editors and shells add characters to values, and people write them in different ways.
#[test]
fn other_spellings_are_the_same_value() {
    #[rustfmt::skip]
    let cases = [
        ("", "endpoints = ' 127.0.0.1:1,'", ("", ""), "endpoints", "127.0.0.1:1"),
        ("", "\u{feff}Namespace = 'a'\r\n", ("", ""), "namespace", "a"),
        ("", "insecure = 'yes'", ("", ""), "insecure", "true"),
        ("--insecure --insecure=false", "", ("", ""), "insecure", "false"),
        ("", "log-level = 'WARNING'", ("", ""), "log-level", "warn"),
        ("", "gateway.body-bytes-max = '1_048_576'", ("", ""), "gateway.body-bytes-max", "1048576"),
        ("--insecure --user-listen=:1", "", ("", ""), "user.listen", "0.0.0.0:1"),
        ("--user-listen=::1:1", "", ("", ""), "user.listen", "[::1]:1"),
        ("", "", ("CATENA_USER_DATABASE", "sqlite:users.db\r"), "user.database", "sqlite:users.db"),
        ("", "", ("CATENA_USER_AGE_MIN", "016"), "user.age-min", "16"),
        ("", "namespace = 'a'", ("CATENA_NAMESPACE", "\r"), "namespace", "a"),
        // Other machines can have the same file, so only a gateway opens its certificate.
        ("", "[gateway]\ntls-cert = '/no.pem'", ("", ""), "gateway.tls-cert", "/no.pem"),
    ];

    for (line, file, variable, name, value) in cases {
        let values = read(&format!("user {line}"), file, &[variable]).unwrap();
        assert!(
            row(&values, name).starts_with(&format!("{value} ")),
            "{line}{file}{variable:?}"
        );
        values.settings().unwrap();
    }
}

#[test]
fn store_auth_is_enabled_only_if_root_can_use_a_certificate() {
    let tls = "--registry embedded --cert-file a.pem --key-file a.key --trusted-ca-file ca.pem \
               --listen-client-urls https://127.0.0.1:1 --advertise-client-urls https://127.0.0.1:1";
    let settings = |flags: &str| {
        let values = read(&format!("user {flags}"), "enable-store-auth = true", &[]);
        values.unwrap().settings()
    };
    for (flags, missing) in [
        ("", "--registry embedded"),
        ("--registry embedded", "https"),
        (tls, "--client-cert-auth"),
    ] {
        let error = settings(flags).err().unwrap().to_string();
        assert!(error.contains(&format!("needs {missing}")), "{error}");
    }

    let complete = settings(&format!("{tls} --client-cert-auth")).unwrap();
    assert!(complete.enables_store_auth);
}

#[test]
fn relative_paths_of_data_begin_in_the_state_directory() {
    let line = "order --registry embedded --state-dir /state --order-shards sqlite://b.db,sqlite:/c.db --user-database store:";
    let values = read(line, "", &[]).unwrap();
    for (name, text) in [
        ("order.database", "sqlite:/state/orders.db"),
        ("order.shards", "sqlite:/state/b.db,sqlite:/c.db"),
        ("queue.url", "sqlite:/state/queue.db"),
        ("user.database", "store:"),
    ] {
        assert_eq!(values.values.text(name), text);
    }
    assert_eq!(member(&values).data_dir, Path::new("/state/data"));
}

#[test]
fn gateway_with_a_state_directory_has_a_cache_file() {
    for (line, file) in [
        ("gateway --state-dir /s", "/s/gateway-default-8080.cache"),
        (
            "gateway --state-dir /s --namespace dev --gateway-listen 127.0.0.1:81",
            "/s/gateway-dev-81.cache",
        ),
        ("gateway --state-dir /s --cache-file own", "/s/own"),
        ("gateway --state-dir /s --cache-file=", ""),
        ("gateway", ""),
        ("user --state-dir /s", ""),
    ] {
        let values = read(line, "", &[]).unwrap();
        assert_eq!(values.values.text("cache-file"), file, "{line}");
    }
}

#[test]
fn every_list_takes_repeated_flags_and_a_single_value() {
    let all = all_settings();
    let lists = Vec::from_iter(all.iter().filter(|it| it.key.help.contains("by commas")));
    assert!(!lists.is_empty());

    for setting in lists {
        let (name, flag) = (&setting.name, setting.flag());
        let text =
            |line: &str, file: &str| read(line, file, &[]).unwrap().values.text(name).to_owned();
        assert_eq!(
            text(&format!("--{flag} a --{flag}=b,c"), ""),
            "a,b,c",
            "{name}"
        );
        assert_eq!(text("", &format!("{name} = 'a'")), "a", "{name}");
    }

    let both = read("user --services chat", "", &[]).unwrap();
    assert_eq!(both.values.text("services"), "user,chat");
}

#[test]
fn every_boolean_takes_its_value_before_the_services() {
    for setting in all_settings()
        .iter()
        .filter(|it| it.key.value == "BOOL" && !it.key.is_refused)
    {
        for (value, expected) in [
            (" false", "false"),
            (" On", "true"),
            ("=0", "false"),
            ("", "true"),
        ] {
            let line = format!("--{}{value} user", setting.flag());
            let values = read(&line, "", &[]).unwrap().values;
            assert_eq!(
                [values.text(&setting.name), values.text("services")],
                [expected, "user"],
                "{line}"
            );
        }
    }
}

#[test]
fn every_number_in_the_file_needs_no_quotes() {
    let all = all_settings();
    let numbers = all
        .iter()
        .filter_map(|it| Some((&it.name, it.text.parse::<f64>().ok()?)));
    let numbers = Vec::from_iter(numbers);
    let lines = numbers
        .iter()
        .map(|(name, number)| format!("{name} = {number:?}\n"));
    let file = lines.collect::<String>()
        + "service-version = 1.10\nlabels = {id = 99000000002000000001, since = 2026-01-31}";
    let values = read("", &file, &[]).unwrap().values;
    for (name, _) in numbers {
        assert_eq!(values.given(name).unwrap().text, all.text(name), "{name}");
    }

    assert_eq!(values.text("service-version"), "1.10");
    assert_eq!(
        values.text("labels"),
        "id=99000000002000000001,since=2026-01-31"
    );
}

#[test]
fn second_url_for_a_single_one_gives_a_warning() {
    let line = "--collector-webhook http://a --collector-webhook http://b";
    let expected = "--collector-webhook takes one value, so only the last one has an effect";
    assert_eq!(read(line, "", &[]).unwrap().values.warnings(), [expected]);
}

#[test]
fn nacos_on_the_public_port_is_refused_from_every_source() {
    for (line, file, variables) in [
        ("gateway --gateway-nacos", "", &[][..]),
        ("gateway --gateway-nacos=false", "", &[]),
        ("gateway", "gateway.nacos = true", &[]),
        ("gateway", "", &[("CATENA_GATEWAY_NACOS", "true")]),
    ] {
        let values = read(line, file, variables).unwrap();
        let error = values.settings().err().unwrap().to_string();
        assert!(error.contains("set --gateway-nacos-listen"), "{error}");
    }
}

#[test]
fn admin_port_needs_authentication_beyond_loopback() {
    let check = |flags: &str| {
        let line = format!("gateway --gateway-admin-listen {flags}");
        read(&line, "", &[]).unwrap().settings().map(drop)
    };
    check("127.0.0.1:7000").unwrap();
    check(":7000 --insecure").unwrap();
    check(":7000 --auth store").unwrap();

    let error = check(":7000").unwrap_err().to_string();
    assert!(
        error.contains("set --gateway-admin-listen to a loopback"),
        "{error}"
    );
}
