//! Keys and values, compared byte for byte with those of the other projects' programs.

use super::*;
use crate::{Endpoint, Scheme, Status, Ulid};

fn service(name: &str) -> ServiceName {
    ServiceName::new(name).unwrap()
}

fn user() -> Instance {
    let endpoints =
        ["http://10.0.0.3:8000", "grpc://10.0.0.3:9000"].map(|text| text.parse().unwrap());
    Instance {
        version: "v1.2".to_owned(),
        ..Instance::new(service("user"), "7f3a", endpoints.into())
    }
}

fn read(area: Area, rest: &str, value: &str) -> Result<Entry, Unreadable> {
    let service = service("user");
    let prefix = &Area::of_service("default", &service, &Prefixes::default())[&area];
    let kv = KeyValueView {
        key: format!("{prefix}{rest}").into(),
        value: value.to_owned().into(),
        mod_revision: 5,
        lease: 77,
        ..KeyValueView::default()
    };
    decode(area, &service, rest, &kv).map(Option::unwrap)
}

fn written(layout: Layout, instance: &Instance) -> (String, String) {
    (
        layout.key("default", instance, 7_587_862_094_724_130_561),
        layout.value(instance),
    )
}

#[test]
fn native_format_is_stable() {
    let mut instance = user();
    instance.epoch = "01ARZ3NDEKTSV4RRFFQ69G5FAV".parse().unwrap();
    instance.registered_at_ms = 1_700_000_000_000;
    instance.zone = Some("a".to_owned());
    instance.metadata.insert("k".to_owned(), "<v>".to_owned());
    let (key, value) = written(Layout::Native, &instance);
    assert_eq!(key, "/registry/v1/default/user/7f3a");
    assert_eq!(
        value,
        r#"{"v":1,"id":"7f3a","service":"user","version":"v1.2","endpoints":["http://10.0.0.3:8000","grpc://10.0.0.3:9000"],"weight":100,"enabled":true,"status":"up","region":null,"zone":"a","metadata":{"k":"<v>"},"registered_at_ms":1700000000000,"epoch":"01ARZ3NDEKTSV4RRFFQ69G5FAV"}"#
    );
    instance.revision = 5;
    let entry = read(Area::Native, "7f3a", &value).unwrap();
    assert_eq!((entry.layout, entry.instance), (Layout::Native, instance));
}

#[test]
fn native_requires_four_fields_and_a_matching_key() {
    let least = r#"{"v":1,"id":"a","service":"user","endpoints":["grpc://h:1"],"unknown":[]}"#;
    let entry = read(Area::Native, "a", least).unwrap();
    let mut expected = Instance::new(service("user"), "a", vec!["grpc://h:1".parse().unwrap()]);
    expected.revision = 5;
    assert_eq!(entry.instance, expected);

    let heavy = least.replace("\"unknown\":[]", "\"weight\":4000000000");
    let entry = read(Area::Native, "a", &heavy).unwrap();
    assert_eq!(entry.instance.weight, crate::WEIGHT_MAX);

    for (rest, bad) in [
        ("b", least.to_owned()),
        ("a", least.replace("\"user\"", "\"order\"")),
        ("a", least.replace("\"v\":1", "\"v\":2")),
        ("a", least.replace("grpc://h:1", "h:1")),
        ("a", least.replace("[\"grpc://h:1\"]", "[]")),
        ("a", least.replace('}', "")),
        ("a", String::new()),
        ("", least.to_owned()),
    ] {
        assert!(read(Area::Native, rest, &bad).is_err(), "{rest} {bad}");
    }
}

#[test]
fn kratos_format_matches_go() {
    let mut instance = user();
    let (key, value) = written(Layout::Kratos, &instance);
    assert_eq!(key, "/microservices/user/7f3a");
    assert_eq!(
        value,
        r#"{"id":"7f3a","name":"user","version":"v1.2","metadata":null,"endpoints":["http://10.0.0.3:8000","grpc://10.0.0.3:9000"]}"#
    );

    instance.weight = 30;
    instance.zone = Some("z<1".to_owned());
    instance
        .metadata
        .insert("canary".to_owned(), "a&b".to_owned());

    let value = Layout::Kratos.value(&instance);
    assert!(
        value.contains(r#""metadata":{"canary":"a\u0026b","weight":"30","zone":"z\u003c1"}"#),
        "{value}"
    );

    instance.revision = 5;
    assert_eq!(
        read(Area::Kratos, "7f3a", &value).unwrap().instance,
        instance
    );
}

#[test]
fn older_kratos_marks_tls_in_the_query() {
    let value = r#"{"id":"A-1","name":"user","version":"","metadata":{},"endpoints":["http://h:1?isSecure=true","grpcs://h:2","tcp://h:3"]}"#;
    let instance = read(Area::Kratos, "A-1", value).unwrap().instance;
    let endpoints: Vec<_> = instance.endpoints.iter().map(Endpoint::to_string).collect();
    assert_eq!(endpoints, ["https://h:1", "grpcs://h:2"]);
    assert_eq!(instance.id, "A-1");
}

#[test]
fn invalid_kratos_values_are_skipped() {
    for value in [
        r#"{"id":"1","name":"order","endpoints":["http://h:1"]}"#,
        r#"{"id":"1","name":"user","endpoints":null}"#,
        r#"{"id":"","name":"user","endpoints":["http://h:1"]}"#,
        "10.0.0.3:9000",
    ] {
        assert!(read(Area::Kratos, "1", value).is_err(), "{value}");
    }
}

#[test]
fn grpc_naming_format_matches_go() {
    let (key, value) = written(Layout::GrpcNaming, &user());
    assert_eq!(key, "user/10.0.0.3:9000");
    assert_eq!(value, r#"{"Op":0,"Addr":"10.0.0.3:9000","Metadata":null}"#);

    let entry = read(Area::Root, "10.0.0.3:9000", &value).unwrap();
    assert_eq!(entry.layout, Layout::GrpcNaming);
    assert_eq!(entry.instance.id, "10.0.0.3:9000");
    assert_eq!(
        entry.instance.endpoints,
        [Endpoint::at(Scheme::Grpc, "10.0.0.3:9000").unwrap()]
    );

    let labelled = r#"{"Op":0,"Addr":"h:1","Metadata":{"zone":"a","n":1}}"#;
    let metadata = read(Area::Root, "x", labelled).unwrap().instance.metadata;
    assert_eq!(
        metadata.into_iter().collect::<Vec<_>>(),
        [("zone".to_owned(), "a".to_owned())]
    );

    let deletion = r#"{"Op":1,"Addr":"h:1","Metadata":null}"#;
    assert!(read(Area::Root, "x", deletion).is_err());
}

#[test]
fn copies_are_recognised_and_keep_the_format() {
    let instance = user();
    let copy = |layout| {
        let key = EntryKind::Copy.key(layout, "default", &instance, 7);
        (key, EntryKind::Copy.value(layout, "default", &instance))
    };

    let native = written(Layout::Native, &instance);
    assert_eq!(copy(Layout::Native), native);
    assert!(!copy::is_value_of_copy(native.1.as_bytes()));

    for layout in [Layout::Kratos, Layout::GrpcNaming] {
        let (key, value) = copy(layout);
        let (independent_key, independent) = written(layout, &instance);
        assert_eq!(key, independent_key);
        let mut json: serde_json::Value = serde_json::from_str(&value).unwrap();
        let originals = json.as_object_mut().unwrap().remove("copy_of");
        assert_eq!(originals.unwrap(), "/registry/v1/default/user/");
        assert_eq!(
            json,
            serde_json::from_str::<serde_json::Value>(&independent).unwrap()
        );
        assert!(
            copy::is_value_of_copy(value.as_bytes())
                && !copy::is_value_of_copy(independent.as_bytes())
        );
    }

    let go_zero = ("user.rpc/7".to_owned(), "10.0.0.3:9000".to_owned());
    assert_eq!(copy(Layout::GoZero), go_zero);

    let (key, value) = copy(Layout::Plain);
    assert!(is_copy(&KeyValueView {
        key: key.into(),
        value: value.into(),
        ..KeyValueView::default()
    }));

    let mut labelled = user();
    let label = ("copy_of".to_owned(), "x".to_owned());
    labelled.metadata.extend([label]);
    assert!(!copy::is_value_of_copy(
        Layout::Kratos.value(&labelled).as_bytes()
    ));
}

#[test]
fn go_zero_format_matches_go() {
    let mut instance = user();
    instance.service = service("user.rpc");
    let (key, value) = written(Layout::GoZero, &instance);
    assert_eq!(key, "user.rpc/7587862094724130561");
    assert_eq!(value, "10.0.0.3:9000");
    let entry = read(Area::Root, "7587862094724130561", &value).unwrap();
    assert_eq!(entry.layout, Layout::GoZero);
    assert_eq!(
        entry.instance.endpoints[0].to_string(),
        "grpc://10.0.0.3:9000"
    );
}

#[test]
fn plain_value_is_the_first_address() {
    let (key, value) = written(Layout::Plain, &user());
    assert_eq!(
        (key.as_str(), value.as_str()),
        ("/services/user/7f3a", "10.0.0.3:8000")
    );

    // A value written by hand.
    let entry = read(Area::Plain, "1", "192.168.1.100:8080").unwrap();
    let endpoints: Vec<_> = entry
        .instance
        .endpoints
        .iter()
        .map(Endpoint::to_string)
        .collect();
    assert_eq!(
        endpoints,
        ["http://192.168.1.100:8080", "grpc://192.168.1.100:8080"]
    );
    assert!(read(Area::Plain, "1", "nonsense").is_err());
}

#[test]
fn only_native_stores_instances_that_accept_no_calls() {
    let mut draining = user();
    draining.status = Status::Draining;
    let mut disabled = user();
    disabled.enabled = false;
    for layout in Layout::ALL {
        assert!(layout.can_represent(&user()), "{layout:?}");
        for instance in [&draining, &disabled] {
            assert_eq!(
                layout.can_represent(instance),
                layout == Layout::Native,
                "{layout:?}"
            );
        }
    }
}

#[test]
fn prefixes_of_services_do_not_overlap() {
    let areas = |name| Area::of_service("default", &service(name), &Prefixes::default());
    for (area, prefix) in areas("user") {
        let other = &areas("user-admin")[&area];
        assert!(
            area == Area::Settings || !other.starts_with(&prefix),
            "{area:?}"
        );
    }
}

#[test]
fn override_and_settings_formats_are_stable() {
    let over: Override =
        serde_json::from_str(r#"{"enabled":false,"weight":10,"status":"draining"}"#).unwrap();
    let mut instance = user();
    over.apply(&mut instance);
    assert_eq!(
        (instance.enabled, instance.weight, instance.status),
        (false, 10, Status::Draining)
    );

    let partial: Override = serde_json::from_str(r#"{"weight":10}"#).unwrap();
    assert_eq!(serde_json::to_string(&partial).unwrap(), r#"{"weight":10}"#);

    let text = r#"{"panic_threshold":0.5,"lb":"p2c-ewma","subset":25,"labels":{"v":"2"}}"#;
    let settings: ServiceSettings = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_string(&settings).unwrap(), text);

    let name = service("user");
    assert_eq!(
        override_key("default", &name, "7f3a"),
        "/registry-override/v1/default/user/7f3a"
    );
    assert_eq!(
        settings_key("default", &name),
        "/registry-service/v1/default/user"
    );
    assert_eq!(
        slot_prefix("default", &name),
        "/registry-client/v1/default/user/"
    );
    assert_eq!(Ulid::default(), Ulid::NIL);
}
