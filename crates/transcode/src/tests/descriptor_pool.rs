//! Descriptors with editions, and descriptors that no compiler creates.

use proptest::{prelude::*, sample::Index};
use prost_reflect::{
    DescriptorPool, DynamicMessage, ReflectMessage, prost::Message, prost_types::FileDescriptorSet,
};
use serde_json::{Value, json};

use super::descriptors::FILES;
use crate::schema::{descriptor_pool::with_files, methods::Methods};

/// Reads files that are written in the JSON format of `FileDescriptorProto`.
fn pool(files: Value) -> Result<DescriptorPool, String> {
    let descriptor = FileDescriptorSet::default().descriptor();
    let set = DynamicMessage::deserialize(descriptor, json!({ "file": files })).unwrap();
    with_files(&DescriptorPool::global(), &set.encode_to_vec())
}

/// A file with the message `M`. `features` are those of the file.
fn edition_2023(features: &Value) -> Value {
    let int = |name, number, label, features| json!({"name": name, "number": number, "label": label, "type": "TYPE_INT32", "options": {"features": features}});
    let (optional, repeated) = ("LABEL_OPTIONAL", "LABEL_REPEATED");
    json!([{
        "name": "t.proto", "syntax": "editions", "edition": "EDITION_2023", "options": {"features": features},
        "messageType": [{
            "name": "M",
            "field": [
                int("inherited", 1, optional, json!({})),
                int("explicit", 2, optional, json!({"fieldPresence": "EXPLICIT"})),
                int("list", 3, repeated, json!({})),
                {"name": "child", "number": 4, "label": optional, "type": "TYPE_MESSAGE", "typeName": ".M"},
                {"name": "map", "number": 5, "label": repeated, "type": "TYPE_MESSAGE", "typeName": ".M.MapEntry"},
            ],
            "nestedType": [{
                "name": "MapEntry", "options": {"mapEntry": true},
                "field": [int("key", 1, optional, json!({})), int("value", 2, optional, json!({}))],
            }],
        }],
    }])
}

#[test]
fn features_of_an_edition_determine_the_encoding() {
    let others = json!({"fieldPresence": "IMPLICIT", "repeatedFieldEncoding": "EXPANDED", "messageEncoding": "DELIMITED"});
    for (features, expected) in [
        (json!({}), &b"\x08\0\x10\0\x1a\x02\x01\x02\x22\0"[..]),
        (others, b"\x10\0\x18\x01\x18\x02\x23\x24"),
    ] {
        let pool = pool(edition_2023(&features)).unwrap();
        let message =
            json!({"inherited": 0, "explicit": 0, "list": [1, 2], "child": {}, "map": {"1": 2}});
        let message = DynamicMessage::deserialize(pool.get_message_by_name("M").unwrap(), message);
        let map = b"\x2a\x04\x08\x01\x10\x02";
        let expected = [expected, map].concat();
        assert_eq!(message.unwrap().encode_to_vec(), expected, "{features}");
    }
}

#[test]
fn an_edition_can_have_implicit_presence_and_an_enum_without_zero() {
    let mut files = edition_2023(&json!({"fieldPresence": "IMPLICIT"}));
    files[0]["enumType"] = json!([{"name": "E", "value": [{"name": "ONE", "number": 1}]}]);
    assert!(pool(files).unwrap().get_enum_by_name("E").is_some());
}

#[test]
fn files_with_an_edition_keep_their_annotations() {
    let plain = DescriptorPool::decode(&FILES[..]).unwrap();
    let mut set = Vec::new();
    for file in plain.files() {
        let mut encoded = file.encode_to_vec();
        if file.name() == "shop.proto" {
            // The fields `syntax` and `edition`. The last value of a field applies.
            encoded.extend(b"\x62\x08editions\x70\xe8\x07");
        }
        prost_reflect::prost::encoding::bytes::encode(1, &encoded, &mut set);
    }
    let pool = with_files(&DescriptorPool::global(), &set).unwrap();
    assert_eq!(Methods::new(pool).rules().count(), 5);
}

#[test]
fn descriptors_that_would_end_the_process_are_refused() {
    let exports = |name: String, imports: &[String]| json!({"name": name, "dependency": imports, "publicDependency": Vec::from_iter(0..imports.len())});
    // Each file exports all files before it, so the number of paths doubles with each file.
    let names: Vec<_> = (0..30).map(|index| index.to_string()).collect();
    let ladder = (0..30).map(|index| exports(names[index].clone(), &names[..index]));

    let option = json!({"name": vec![json!({"namePart": "a", "isExtension": false}); 100]});
    for (files, expected) in [
        (json!([{"name": "a", "syntax": "proto4"}]), "edition 2023"),
        (
            json!([{"name": "a", "syntax": "editions", "edition": 1002}]),
            "edition 2023",
        ),
        (
            json!([exports("a".to_owned(), &["a".to_owned()])]),
            "a cycle",
        ),
        (ladder.collect(), "nested too deeply"),
        (
            json!([{"name": "a", "package": "a.".repeat(100_000)}]),
            "longer than 512",
        ),
        (
            json!([{"name": "a", "options": {"uninterpretedOption": [option]}}]),
            "not resolved",
        ),
        (
            json!([{"name": "a", "messageType": [{"name": "E", "options": {"mapEntry": true}}]}]),
            "a map",
        ),
    ] {
        let error = pool(files).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

proptest! {
    #[test]
    fn damaged_descriptors_cause_no_panic(changes: [(Index, u8); 2]) {
        let mut set = Vec::new();
        let plain = DescriptorPool::decode(&FILES[..]).unwrap();
        for file in plain.files().filter(|file| !file.name().starts_with("google/protobuf")) {
            prost_reflect::prost::encoding::bytes::encode(1, &file.encode_to_vec(), &mut set);
        }
        for (index, byte) in changes {
            *index.get_mut(&mut set) = byte;
        }
        if let Ok(pool) = with_files(&DescriptorPool::global(), &set) {
            prop_assert!(pool.files().len() > DescriptorPool::global().files().len());
            Methods::new(pool);
        }
    }
}
