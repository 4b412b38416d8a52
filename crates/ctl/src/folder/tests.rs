use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::symlink,
};

use catena_config::{DocumentName, Format, Keyring, center::folder::FolderDocument};
use tempfile::TempDir;

use super::{
    diff::{Version, lines},
    export::write_folder,
    layout::Layout,
    secrets::SecretKeys,
};

fn folder(files: &[(&str, &str)]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (path, content) in [("folder.yaml", "name: shop")].iter().chain(files) {
        let path = directory.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    directory
}

fn load(
    directory: &TempDir,
    namespace: &str,
) -> Result<BTreeMap<DocumentName, FolderDocument>, String> {
    let loaded =
        Layout::read(directory.path()).and_then(|layout| layout.load(namespace, &BTreeSet::new()));
    loaded.map_err(|error| format!("{error:#}"))
}

fn contents(directory: &TempDir, namespace: &str) -> Vec<String> {
    let documents = load(directory, namespace).unwrap().into_iter();
    documents
        .map(|(name, document)| format!("{name} {}", String::from_utf8_lossy(&document.content)))
        .collect()
}

fn sealed(name: &DocumentName) -> String {
    let keys = Keyring::parse(&Keyring::generate()).unwrap();
    format!(
        "password: {}",
        keys.seal(name, "password", "s3cret").unwrap()
    )
}

#[test]
fn files_of_a_repository_are_skipped_and_listed() {
    let skipped = [
        ".git",
        ".gitlab-ci.yml",
        "Makefile",
        "README.md",
        "shop/.gitkeep",
        "shop/README.txt",
        "shop/a.yaml~",
    ];
    let mut files = vec![
        ("shop/A.YAML", "a: 1"),
        ("shop/license.yaml", "b: 2"),
        (".git/refs/x.json", ""),
    ];
    files.extend(skipped[1..].iter().map(|path| (*path, "")));
    let directory = folder(&files);

    assert_eq!(Layout::read(directory.path()).unwrap().skipped, skipped);
    assert_eq!(
        contents(&directory, "a"),
        ["a/shop/A.YAML a: 1", "a/shop/license.yaml b: 2"]
    );
}

#[test]
fn misplaced_files_are_refused() {
    let secret = sealed(&DocumentName::new("a", "shop", "b.yaml").unwrap());
    for (path, content, reason) in [
        (
            "routes.yaml",
            "",
            "routes.yaml is outside the directory of an application",
        ),
        (
            "_namespaces/a/routes.yaml",
            "",
            "_namespaces/a/routes.yaml is outside",
        ),
        (
            "_namespaces/routes.yaml",
            "",
            "_namespaces/routes.yaml is outside",
        ),
        ("shop/eu/b.yaml", "", "shop/eu is a directory inside"),
        (
            "_namespace/a/shop/b.yaml",
            "",
            "did you mean _namespaces/a?",
        ),
        ("_namespaces", "", "cannot read"),
        ("shop/b.ymal", "", "the format of shop/b.ymal is unknown"),
        ("shop/b c.yaml", "", "shop/b c.yaml: invalid document name"),
        (
            "shop/b.yaml.schema.json",
            "{}",
            "the schema of shop/b.yaml, which is not in the folder",
        ),
        (
            "shop/a.yaml.schema.json",
            r#"{"oneOf": []}"#,
            "shop/a.yaml.schema.json: ",
        ),
        (
            "shop/b.yaml",
            &secret,
            "move the file to _namespaces/a/shop/b.yaml",
        ),
        (
            "_namespaces/b/.gitkeep",
            "",
            "is for the namespaces b, and not for a",
        ),
        (
            "folder.yaml",
            "name: shop\nprune: true",
            "folder.yaml: prune: unknown key",
        ),
        ("folder.yaml", "name: a/b", "folder.yaml: invalid name"),
        (
            "folder.yaml",
            "{name: a, formats: {shop/b: text}}",
            "has a format for shop/b",
        ),
    ] {
        let error = load(&folder(&[("shop/a.yaml", ""), (path, content)]), "a")
            .err()
            .unwrap();
        assert!(error.contains(reason), "{path}: {error}");
    }
}

#[test]
fn oversized_file_and_link_to_the_outside_are_not_read() {
    let directory = folder(&[("shop/a.yaml", "a: 1")]);
    let path = directory.path().join("shop/b.yaml");
    fs::File::create(&path).unwrap().set_len(1 << 36).unwrap();
    let error = load(&directory, "a").err().unwrap();
    assert!(
        error.starts_with("shop/b.yaml has 68719476736 bytes"),
        "{error}"
    );

    let outside = folder(&[]);
    fs::remove_file(&path).unwrap();
    symlink(outside.path().join("folder.yaml"), &path).unwrap();
    let error = load(&directory, "a").err().unwrap();
    assert!(error.contains("a link that leaves the folder"), "{error}");

    fs::remove_file(&path).unwrap();
    symlink("a.yaml", &path).unwrap();
    assert_eq!(contents(&directory, "a")[1], "a/shop/b.yaml a: 1");
}

#[test]
fn file_of_a_namespace_replaces_the_common_one() {
    let directory = folder(&[
        ("shop/a.yaml", "common"),
        ("_namespaces/live/shop/a.yaml", "own"),
        ("_namespaces/test/shop/b.yaml", "more"),
    ]);
    assert_eq!(contents(&directory, "live"), ["live/shop/a.yaml own"]);
    assert_eq!(
        contents(&directory, "test"),
        ["test/shop/a.yaml common", "test/shop/b.yaml more"]
    );
}

/// C6.
#[test]
fn exported_documents_are_read_back_whatever_their_names() {
    let mut documents = BTreeMap::new();
    for (doc, format) in [
        ("a.yaml", Format::Yaml),
        ("secrets.yaml", Format::Yaml),
        ("com.example:订单", Format::Json),
        ("a.json", Format::Text),
        ("README.md", Format::Text),
        (".hidden.toml", Format::Toml),
        ("b.schema.json", Format::Json),
    ] {
        let name = DocumentName::new("live", "shop@eu", doc).unwrap();
        let content = if doc == "secrets.yaml" {
            sealed(&name)
        } else {
            format!("{doc}\r\n")
        };
        let document = FolderDocument {
            content: content.into(),
            format: Some(format),
            schema: Some("{}".into()),
        };
        documents.insert(name, document);
    }

    let directory = tempfile::tempdir().unwrap();
    write_folder(directory.path(), "1.0".to_owned(), &documents).unwrap();
    let loaded = load(&directory, "live").unwrap();
    assert!(loaded.keys().eq(documents.keys()));
    for (name, document) in &documents {
        let read = &loaded[name];
        assert_eq!(
            (&read.content, &read.schema),
            (&document.content, &document.schema),
            "{name}"
        );
        assert_eq!(
            read.format.or(Format::of_file(name.doc())),
            document.format,
            "{name}"
        );
    }

    let again = write_folder(directory.path(), "b".to_owned(), &documents).unwrap_err();
    assert!(
        again.to_string().contains("folder.yaml exists already"),
        "{again}"
    );
}

fn diff(format: Format, before: &str, after: &str) -> Vec<String> {
    let keys = SecretKeys::of([before, after].map(str::as_bytes));
    let [before, after] = [before, after].map(|text| {
        let content = text.as_bytes();
        (!text.is_empty()).then_some(Version { format, content })
    });
    lines(before, after, &keys)
}

#[test]
fn each_route_has_lines_of_its_own() {
    let before = "routes: [{path: /a, methods: [GET], timeout: 3s}, {path: /b}, {path: /c}]";
    let after =
        "routes: [{path: /d}, {path: /c}, {path: /a, methods: [GET], timeout: 5s}]\nrate: 1";
    let expected = [
        "+ rate = 1",
        r#"+ routes[/d] = {"path":"/d"}"#,
        r#"- routes[GET /a].timeout = "3s""#,
        r#"+ routes[GET /a].timeout = "5s""#,
        r#"- routes[/b] = {"path":"/b"}"#,
    ];
    assert_eq!(diff(Format::Yaml, before, after), expected);

    let reordered = diff(Format::Yaml, "r: [{a: 1}, {b: 2}]", "r: [{b: 2}, {a: 1}]");
    assert_eq!(reordered, ["~ r: the order of the entries differs"]);
    assert!(diff(Format::Yaml, "a: 1", "a: 1 # one")[0].contains("only comments"));
    assert_eq!(diff(Format::Text, "a\nb\n", "a\nc\n"), ["- b", "+ c"]);
    assert_eq!(
        diff(Format::Text, "password=a", "password=b"),
        ["~ a masked value differs"]
    );
}

#[test]
fn no_difference_shows_a_secret() {
    for (format, text) in [
        (Format::Yaml, "db: {password: S3, keep: 1}"),
        (Format::Yaml, "secrets: {db: {main: S3}}\nkeep: 1"),
        (Format::Yaml, "url: postgres://keep:S3@db/shop"),
        (Format::Yaml, "a: &p S3\npassword: *p\nkeep: 1"),
        (
            Format::Yaml,
            "env:\n- name: DB_PASSWORD\n  value: S3\nkeep: 1",
        ),
        (Format::Yaml, "keep: enc:v1:k:S3"),
        (Format::Yaml, "password: ${keep.db}\nkeep: {db: S3}"),
        (
            Format::Yaml,
            "keep: {authorization: 'Bearer ${partner:none}'}\npartner: S3",
        ),
        (
            Format::Yaml,
            "routes: [{path: /keep, headers: {x-pin: S3}}]",
        ),
        (
            Format::Yaml,
            "routes: [{path: /keep, request-headers: {set: {authorization: S3}}}]",
        ),
        (
            Format::Yaml,
            "auth: {issuers: [{keys: [{algorithm: HS256, key: S3}]}], access: [{path: /keep}]}",
        ),
        (Format::Properties, "db.password=S3\nkeep=1"),
        (Format::Text, "<keep><password>S3</password></keep>"),
    ] {
        let changed = text.replace("S3", "S3new");
        let shown = [
            diff(format, "", text),
            diff(format, text, ""),
            diff(format, text, &changed),
        ];
        let shown = shown.map(|lines| lines.join("\n"));
        assert!(
            shown
                .iter()
                .all(|lines| !lines.is_empty() && !lines.contains("S3")),
            "{shown:?}"
        );
        assert!(shown[0].contains("keep"), "{shown:?}");
    }
}
