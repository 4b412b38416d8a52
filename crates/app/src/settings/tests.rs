//! Tests of the sources of settings, and of their error messages.

use std::time::Duration;

use catena_middleware::Language;
use catena_registry::Layout;

use super::{Settings, parse};
use crate::StartError;

fn read(arguments: &[&str], variables: &[(&str, &str)]) -> Result<Settings, StartError> {
    let defaults = Settings::new("demo").label("team", "shop");
    let arguments = std::iter::once(&"demo").chain(arguments);
    let flags = defaults.command().try_get_matches_from(arguments).unwrap();
    let variables = variables.iter();
    let variables = variables.map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
    defaults.with_sources(&variables.collect::<Vec<_>>(), &flags)
}

fn read_file(text: &str, more: &[&str], variables: &[(&str, &str)]) -> Result<Settings, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("demo.toml");
    std::fs::write(&path, text).unwrap();
    let arguments = [&["--settings", path.to_str().unwrap()], more].concat();
    read(&arguments, variables).map_err(|error| error.to_string())
}

#[test]
fn flags_override_variables_and_variables_override_the_file() {
    let text = "\u{feff}listen = \":1\"\r\nTTL = \"5s\"\r\nnamespace = \"file\"\r\nendpoints = [\"a:1\", \"b:1\"]\r\n[config]\r\nrate = 3\r\n";
    let flags = ["--namespace=first", "--namespace", "flag", "--insecure"];
    let variables = [
        ("CATENA_NAMESPACE", "variable"),
        ("CATENA_TTL", " 7s\r"),
        ("CATENA_ID", ""),
    ];
    let settings = read_file(text, &flags, &variables).unwrap();
    assert_eq!(settings.listen, "0.0.0.0:1");
    assert_eq!(settings.namespace, "flag");
    assert_eq!(settings.ttl, Duration::from_secs(7));
    assert_eq!(settings.endpoints, ["a:1", "b:1"]);
    assert_eq!((settings.id, settings.is_insecure), (None, true));
    assert_eq!(settings.config["rate"], 3);
}

#[test]
fn version_labels_weight_and_zone_can_be_set() {
    let flags = ["--labels=track=canary", "--labels", "a = 1,", "--weight=5"];
    let variables = [("CATENA_SERVICE_VERSION", "v2"), ("CATENA_ZONE", "east")];
    let found = read(&flags, &variables).unwrap().attributes;
    let labels = parse::labels("a=1,team=shop,track=canary").unwrap();
    assert_eq!((found.labels, found.weight), (labels.clone(), Some(5)));
    assert_eq!(found.version.as_deref(), Some("v2"));
    assert_eq!(found.zone.as_deref(), Some("east"));
    let found = read_file("[labels]\ntrack = 'canary'\na = 1\n", &[], &[]).unwrap();
    assert_eq!(found.attributes.labels, labels);
}

#[test]
fn errors_name_the_source_and_the_expected_form() {
    for (flag, expected) in [
        (
            "--ttl=5",
            "invalid value \"5\" for --ttl: expected a duration",
        ),
        ("--advertise=0.0.0.0:80", "that callers can reach"),
        ("--advertise=grpc://a:80", "expected a host and a port"),
        ("--ttl=1ms", "for --ttl: must be at least 1s"),
        ("--language=fr", "for --language: expected en or zh"),
        ("--labels=canary", "such as track=canary"),
        ("--weight=10001", "expected a whole number from 0 to 10000"),
        ("--layouts=consul", "expected some of native, kratos"),
        ("--tls-cert=/nonexistent", "for --tls-cert: No such file"),
        (
            "--services-cert=/",
            "--services-cert and --services-key belong together",
        ),
        ("--settings=/nonexistent", "cannot read /nonexistent: "),
    ] {
        let error = read(&[flag], &[]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn errors_in_the_file_have_the_line_and_no_password() {
    for (text, expected) in [
        ("rate = 3", "line 1: unknown setting \"rate\" (put your"),
        (
            "\nlisen = 'a'",
            "line 2: unknown setting \"lisen\"; did you mean listen?",
        ),
        ("\n\nttl = 5", "line 3: invalid value \"5\" for "),
        ("service-version = [{}]", "expected a string in quotes"),
        (
            "\nendpoints = \"https://root:secret@db:2379\n",
            "not valid TOML: line 2, column ",
        ),
    ] {
        let error = read_file(text, &[], &[]).unwrap_err();
        assert!(
            error.contains(expected) && error.contains("demo.toml"),
            "{error}"
        );
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn unknown_variables_give_a_warning() {
    let variables = [
        ("CATENA_AUTH_FILE", "secret"),
        ("CATENA_ENDPOINT", "a:1"),
        ("CATENA_CONFIG__RATE", "3"),
        ("CATENA_CACHE_FILE", "cache"),
        ("PATH", "/bin"),
    ];
    let settings = read(&[], &variables).unwrap();
    let expected = [
        "the variable CATENA_AUTH_FILE is not a setting, and has no effect",
        "the variable CATENA_ENDPOINT is not a setting, and has no effect; did you mean CATENA_ENDPOINTS?",
    ];
    assert_eq!(settings.warnings, expected);
    assert_eq!(settings.cache_file, Some("cache".into()));
}

#[test]
fn help_names_the_defaults_of_the_program() {
    let defaults = Settings::new("demo")
        .listen("127.0.0.1:8091")
        .id("demo-1")
        .insecure(true)
        .services_ca("ca.pem")
        .endpoints(["https://root:secret@db:2379", "https://db2:2379"])
        .ttl(Duration::from_secs(30))
        .language(Language::Chinese);

    let help = defaults.command().render_help().to_string();
    let endpoints = "https://db:2379,https://db2:2379";
    for default in [
        "127.0.0.1:8091",
        "demo-1",
        "true",
        "ca.pem",
        endpoints,
        "30s",
        "zh",
        "info",
    ] {
        assert!(help.contains(&format!("[default: {default}]")), "{help}");
    }
}

#[test]
fn native_layout_is_always_included() {
    use Layout::{Kratos, Native};
    assert_eq!(parse::layouts("").unwrap(), [Native]);
    assert_eq!(
        parse::layouts("plain, Kratos,plain").unwrap(),
        [Native, Kratos, Layout::Plain]
    );
}

#[test]
fn keys_are_read_from_files_of_any_encoding() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys");
    let key = catena_config::Keyring::generate();
    std::fs::write(&path, format!("\u{feff}{key}\r\n")).unwrap();
    let keys = parse::keyring(path.to_str(), Some("# none\r")).unwrap();
    assert_eq!(keys.ids().next(), key.split(':').next());
    assert_eq!(parse::keyring(Some(" "), None).unwrap().ids().next(), None);
}

#[test]
fn password_is_redacted() {
    for (text, redacted) in [
        ("sqlite:users.db", "sqlite:users.db"),
        ("mysql://u@h/d", "mysql://u@h/d"),
        ("postgres://u:p@ss:w@h:5432/d", "postgres://u:***@h:5432/d"),
        ("postgres://u:p?w@h/d", "postgres://u:***@h/d"),
        ("postgres://u:a/b?c@h/d", "postgres://u:***@h/d"),
        (
            "postgres://h:5432?user=u&password=p@ss",
            "postgres://h:5432?user=u&password=***",
        ),
        (
            "postgres://h:5432/d?user=a@b",
            "postgres://h:5432/d?user=a@b",
        ),
        (
            "postgres://h/d?user=u&password=p",
            "postgres://h/d?user=u&password=***",
        ),
        ("sqlite:users.db?mode=ro", "sqlite:users.db?mode=ro"),
    ] {
        assert_eq!(parse::without_password(text), redacted);
    }
}
