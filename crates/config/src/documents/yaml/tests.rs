use serde_json::{Value, json};

use super::*;

fn value(text: &str) -> Value {
    let parsed = parse(text).unwrap_or_else(|error| panic!("{text:?}: {error:?}"));
    parsed.into_value()
}

#[test]
fn valid_yaml_that_libyaml_refuses_is_read() {
    for (text, expected) in [
        (
            "hosts: [127.0.0.1, ::1]\n",
            json!({"hosts": ["127.0.0.1", "::1"]}),
        ),
        ("listen: [:8080, 80]\n", json!({"listen": [":8080", 80]})),
        ("a: 1\n\t\nb: 2\n", json!({"a": 1, "b": 2})),
        ("script: |\n  \techo hi\n", json!({"script": "\techo hi\n"})),
        ("a: \"\\ud83d\\ude00\"", json!({"a": "😀"})),
    ] {
        assert_eq!(value(text), expected);
    }
}

#[test]
fn text_that_other_parsers_read_differently_keeps_its_values() {
    for (text, expected) in [
        ("a: 'b\nc'\nd: \"e\"#f", json!({"a": "b c", "d": "e"})),
        ("a: [b]#comment\n", json!({"a": ["b"]})),
        ("a: [-]\n", json!({"a": ["-"]})),
        ("a: [?b]\n", json!({"a": [{"b": null}]})),
        ("a: |\n  text", json!({"a": "text"})),
        ("a: 1e999\n", json!({"a": "1e999"})),
    ] {
        assert_eq!(value(text), expected, "{text:?}");
    }
}

#[test]
fn rewritten_text_has_the_same_values() {
    for text in [
        "",
        "# nothing\n",
        "a: 1\n---\n---\nb: [2]\n...\n---\n- c\n",
        "- [1, -1, 0x1f, 007, 1.5e3, .inf, true, ~, null, '', '1', \"true\", a-b, 1_000]\n-\n- '-'",
        "a:\nb: {}\nc: []\n? [d, e]\n: f\n~: g\n1: h\n",
        "a: &x {b: 1, c: [2]}\nd:\n  <<: *x\n  b: 3\ne: [*x, &y 4, *y]\n",
        "a: !!str 1\nb: !!float 2\nc: !own 3\nd: !own [4]\ne: !!str\n",
        "a: |\n  one \"é\" \\ 😀\n\n  # two\nb: >-\n  three\n  four\nc: x, y\n",
        "a: one\n  two\nb: ---\nc: ...\n",
    ] {
        let rewritten = rewrite::rewrite(text).unwrap();
        assert_eq!(read::read(&rewritten), read::read(text), "{rewritten}");
    }
}

#[test]
fn errors_name_the_cause_and_the_line() {
    for (text, line, cause) in [
        ("gateway:\n\troutes: []\n", 2, "tabs"),
        ("a:\n  host: *.example.com\n", 2, "quotes"),
        ("a: 1\nb: [*]\n", 2, "quotes"),
        ("a: 1\nb: @c\n", 2, "quotes"),
        ("a: b: c\n", 1, "quotes"),
        ("a: [::1]\nb: 1\nb: 2\n", 3, "duplicate key"),
    ] {
        let (found_line, _, reason) = parse(text).unwrap_err();
        assert!(
            found_line == line && reason.contains(cause),
            "{text:?}: {found_line} {reason}"
        );
    }
}

#[test]
fn aliases_are_limited_by_the_size_of_their_values() {
    let repeated =
        |anchored: &str, times| format!("a: &a {anchored}\nb: [{}]", "*a,".repeat(times));
    let list = format!("[{}]", "h,".repeat(2000));
    assert_eq!(value(&repeated(&list, 50))["b"][49][1999], "h");

    let digits = format!("0.{}", "1".repeat(50_000));
    for anchored in [
        list.clone(),
        format!("!tag {list}"),
        "x".repeat(50_000),
        digits,
        format!("[99000000002000000001, {list}]"),
    ] {
        let (_, _, reason) = parse(&repeated(&anchored, 2000)).unwrap_err();
        assert!(reason.starts_with("aliases repeat too much"), "{reason}");
    }
}

#[test]
fn nesting_is_limited() {
    let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    assert!(parse(&nested(128)).is_ok());
    // Each level of keys would double the backslashes in the text of the outermost key.
    let keys = format!("{}a{}", "{? ".repeat(100), "}".repeat(100));
    for text in [
        nested(129),
        nested(400_000),
        "[']',".repeat(100_000),
        "- ".repeat(100_000),
        keys,
    ] {
        assert_eq!(parse(&text).unwrap_err().2, TOO_DEEP);
    }
}

#[test]
fn long_integers_keep_their_digits() {
    for length in [20, 38, 39, 60, 400] {
        let [first, second] = [1, 2].map(|last| format!("{}{last}", "9".repeat(length - 1)));
        let text = format!("{first}: &id -{first}\n{second}: [*id, !!int {second}]");
        let expected = json!({&first: format!("-{first}"), &second: [format!("-{first}"), second]});
        assert_eq!(value(&text), expected);
    }
}

#[test]
#[rustfmt::skip]
fn tags_anchors_and_unusual_keys_are_read() {
    for (text, expected) in [
        ("[!!bool yes, !!int 1_000, !!int 007, !!int '7', !!float 1e999, !!null '']", json!(["yes", "1_000", "007", 7, "1e999", null])),
        ("[!Ref a, ! b, !!binary aGk=, !!set {a}, !!com.example.Shop {a: 1}]", json!(["a", "b", "aGk=", {"a": null}, {"a": 1}])),
        ("[&a {x: 1}, &b {<<: *a, y: 2}, {y: 3, <<: *b}]", json!([{"x": 1}, {"x": 1, "y": 2}, {"x": 1, "y": 3}])),
        ("{<<: !own {x: 1}, <<: [{y: 2}, {y: 3}]}", json!({"x": 1, "y": 2})),
        ("'<<': shift", json!({"<<": "shift"})),
        ("[&a 1, &a 2, &b 3, *a]", json!([1, 2, 3, 2])),
        ("[&db.主 1, *db.主]", json!([1, 1])),
        ("{1: a, 1.5: b, true: c, 2001-01-01: d, {e: f}: g}", json!({"1": "a", "1.5": "b", "true": "c", "2001-01-01": "d", "{\"e\":\"f\"}": "g"})),
        ("%YAML 1.2\n%TAG ! tag:example.com,2000:\n--- !shop\na: 1\n...\nb: 2", json!([{"a": 1}, {"b": 2}])),
    ] {
        assert_eq!(value(text), expected, "{text}");
    }
    assert!(parse("!!int many").is_err());
}
