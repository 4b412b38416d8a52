//! `crates/api/src/generated` has the Rust code that is generated from the files in `proto/`.
//!
//! The code is committed, so that building Catena needs neither a protobuf compiler nor the crates
//! that replace one. After a change in `proto/`, this command writes it again:
//!
//! ```text
//! UPDATE=1 cargo test --test structure generated
//! ```
//!
//! A new file needs no other change: the package `catena.order.v1` in `proto/catena/` becomes the
//! module `catena_api::order`, and a part of `catena_api::SERVICES`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use prost::Message;
use prost_types::FileDescriptorProto;
use protox::Compiler;
use regex::Regex;

use crate::root;

/// Compiles all files in these folders of `proto/`, with their imports.
fn compile(folders: &[&str]) -> Compiler {
    let proto = root().join("proto");
    let entries = folders
        .iter()
        .flat_map(|folder| fs::read_dir(proto.join(folder)).unwrap());
    let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "proto")
    });
    files.sort();

    let mut compiler = Compiler::new([proto]).unwrap();
    compiler
        .include_source_info(true)
        .open_files(files)
        .unwrap();
    compiler
}

/// The generated files, by their path from `crates/api/src/generated`.
fn generate() -> BTreeMap<String, Vec<u8>> {
    let mut compiler = compile(&["catena", "etcd", "example", "raft"]);
    let descriptors = compiler.include_imports(true).file_descriptor_set();
    let out = tempfile::tempdir().unwrap();
    tonic_prost_build::configure()
        .bytes(".")
        .extern_path(".mvccpb.KeyValue", "crate::KeyValue")
        .extern_path(".mvccpb.Event", "crate::Event")
        .out_dir(out.path())
        .compile_fds(descriptors)
        .unwrap();

    let mut files = BTreeMap::from([
        (
            "services.bin".to_owned(),
            service_descriptors(&compile(&["catena", "example"])),
        ),
        ("services.rs".to_owned(), service_modules().into_bytes()),
        (
            "../../../json-gateway/src/etcd.bin".to_owned(),
            etcd_descriptors(),
        ),
    ]);

    for entry in fs::read_dir(out.path()).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        // Gateways read these options from the descriptors.
        if ["google.api.rs", "catena.options.rs"].contains(&name.as_str()) {
            continue;
        }
        let code = share_unary_code(&fs::read_to_string(&path).unwrap());
        // prost turns the field `peerURLs` into `peer_ur_ls`. Its name on the wire does not change.
        files.insert(name, code.replace("_ur_ls", "_urls").into_bytes());
    }
    files
}

/// The body of a client's unary method as tonic generates it, and its replacement.
const UNARY_CALL: (&str, &str) = (
    r#"self\.inner\s+\.ready\(\)[^;]+;[^;]+;[^"]+("[^"]+")[^;]+;[^;]+;[^;]+;\s+self\.inner\.unary\(req, path, codec\)\.await"#,
    "let request = crate::unary::encode_request(request.into_request());
            let response = crate::unary::call(&mut self.inner, $1, request);
            crate::unary::decode_response(response.await)",
);

/// The same for a server.
const UNARY_HANDLER: (&str, &str) = (
    r"(?s)#\[allow\(non_camel_case_types\)\][^{]+UnaryService<.+?(<T as \w+>::\w+)\(.+?grpc\.unary\(.+?Box::pin\(fut\)",
    "let grpc = tonic::server::Grpc::new(crate::unary::BytesCodec)
                        .apply_compression_config(self.accept_compression_encodings, self.send_compression_encodings)
                        .apply_max_message_size_config(self.max_decoding_message_size, self.max_encoding_message_size);
                    crate::unary::Handler::new(&self.inner, |inner, request| $1(inner, request)).serve(grpc, req)",
);

/// Makes unary methods call `crates/api/src/unary.rs`, which gives the reason.
fn share_unary_code(generated: &str) -> String {
    let mut code = generated.to_owned();
    for (pattern, replacement) in [UNARY_CALL, UNARY_HANDLER] {
        let pattern = Regex::new(pattern).unwrap();
        code = pattern.replace_all(&code, replacement).into_owned();
    }
    assert!(
        !code.contains(".unary("),
        "tonic's stubs have changed: adapt the patterns"
    );
    code
}

/// An encoded `FileDescriptorSet` with the files of the services and their imports. The type of
/// `prost-types` is not used, because it drops the annotations `google.api.http`.
fn service_descriptors(compiler: &Compiler) -> Vec<u8> {
    let mut set = Vec::new();
    for file in compiler.descriptor_pool().files() {
        let encoded = match file.name().starts_with("google/") {
            // Their comments are several times as large as all other files.
            true => FileDescriptorProto {
                source_code_info: None,
                ..file.file_descriptor_proto().clone()
            }
            .encode_to_vec(),
            false => file.encode_to_vec(),
        };
        prost::encoding::bytes::encode(1, &encoded, &mut set);
    }
    set
}

/// An encoded `FileDescriptorSet` with etcd's API, without comments.
fn etcd_descriptors() -> Vec<u8> {
    let mut set = compile(&["etcd"]).file_descriptor_set();
    for file in &mut set.file {
        file.source_code_info = None;
    }
    set.encode_to_vec()
}

/// A Rust module for each package in `proto/catena/`.
fn service_modules() -> String {
    let files = compile(&["catena"]).file_descriptor_set().file;
    let packages: BTreeSet<_> = files.iter().map(FileDescriptorProto::package).collect();
    let mut code = "// This file is @generated by tests/structure/generated.rs.\n".to_owned();
    code.extend(packages.into_iter().map(|package| {
        let name = package.split('.').nth(1);
        let name = name.expect("packages in proto/catena are named catena.NAME.v1");
        format!("/// The {name} service.\npub mod {name} {{\n    include!(\"{package}.rs\");\n}}\n")
    }));
    code
}

#[test]
fn generated_code_is_that_of_the_proto_files() {
    let folder = root().join("crates/api/src/generated");
    for (name, content) in generate() {
        let path = folder.join(&name);
        if std::env::var_os("UPDATE").is_some() {
            fs::write(&path, &content).unwrap();
        }
        assert!(
            fs::read(&path).is_ok_and(|committed| committed == content),
            "{name} is out of date: run UPDATE=1 cargo test --test structure generated"
        );
    }
}

#[test]
fn descriptors_keep_annotations() {
    let shop = root().join("crates/transcode/src/tests");
    let mut compiler = Compiler::new([shop, root().join("proto")]).unwrap();
    let descriptors = service_descriptors(compiler.open_file("shop.proto").unwrap());
    let routes = catena_gateway::annotated_routes(&descriptors, &["shop.Orders"]).unwrap();
    assert_eq!(routes[0].1, "/v1/orders/{id}");
}
