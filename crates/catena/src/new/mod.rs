//! `catena new`: creates the package of a service on `catena-app`.
//!
//! The files in `template` are copied as they are, and so is a file of the example `queue`. Only
//! `main.rs` and `Cargo.toml` depend on the name and on the flags.

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result, bail};
use catena_registry::ServiceName;

/// Cargo refuses programs with these names, because its build directory has folders with them.
const RESERVED_NAMES: [&str; 4] = ["build", "deps", "examples", "incremental"];

/// Flags of `catena new`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct NewOptions {
    /// Name of the service and of its directory, such as greeter
    name: String,

    /// Add REST routes; the default without --grpc and --queue
    #[arg(long)]
    rest: bool,

    /// Add a gRPC service with its .proto file
    #[arg(long)]
    grpc: bool,

    /// Add a database, a route that publishes a message, and a consumer
    #[arg(long)]
    queue: bool,

    /// Git repository of Catena, or the directory of a checkout
    #[arg(long, value_name = "URL|DIRECTORY")]
    repository: String,
}

/// A file of the package: its path and its content.
type PackageFile = (&'static str, String);

pub(crate) fn main(options: &NewOptions) -> Result<ExitCode> {
    let directory = PathBuf::from(&options.name);
    create(&directory, &files(options)?)?;
    crate::print(&format!(
        "created the package {name}. Start a store with `catena dev`, then run the service:\n\n  cd {name}\n  cargo test\n  cargo run",
        name = options.name
    ));
    Ok(ExitCode::SUCCESS)
}

/// Creates the directory with these files. An existing directory is left alone.
fn create(directory: &Path, files: &[PackageFile]) -> Result<()> {
    if directory.exists() {
        bail!(
            "{} exists already: choose another name",
            directory.display()
        );
    }
    for (path, content) in files {
        let path = directory.join(path);
        let parent = path.parent().context("every file is in the package")?;
        fs::create_dir_all(parent)
            .and_then(|()| fs::write(&path, content))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

fn files(options: &NewOptions) -> Result<Vec<PackageFile>> {
    let name = &options.name;
    // The name is also that of the package, which cannot have dots or begin with a digit.
    ServiceName::new(name)?;
    if name.contains('.') || name.starts_with(|first: char| first.is_ascii_digit()) {
        bail!(
            "invalid package name {name:?}: use letters, digits, `-` and `_`, and begin with a letter"
        );
    }
    if RESERVED_NAMES.contains(&name.as_str()) {
        bail!("cargo does not accept a program with the name {name:?}: choose another name");
    }

    let rest = options.rest || !(options.grpc || options.queue);
    let databases = if options.queue { "/*.db*\n" } else { "" };
    let mut files = vec![
        ("Cargo.toml", manifest(options)?),
        ("src/main.rs", main_file(options, rest)),
        (".gitignore", format!("/target\n{databases}")),
    ];
    if rest {
        files.push(("src/rest.rs", include_str!("template/rest.rs").to_owned()));
    }

    if options.queue {
        let points = include_str!("../../../app/examples/queue/points.rs");
        let points = points.replace(r#"Tables::new("points""#, &format!("Tables::new({name:?}"));
        files.push(("src/points.rs", points));
    }

    if options.grpc {
        files.push((
            "src/greeter.rs",
            include_str!("template/greeter.rs").to_owned(),
        ));
        files.push((
            "proto/greeter.proto",
            include_str!("template/greeter.proto").to_owned(),
        ));
        files.push(("build.rs", include_str!("template/build.rs").to_owned()));
    }
    Ok(files)
}

fn manifest(options: &NewOptions) -> Result<String> {
    let repository = &options.repository;
    let source = match fs::canonicalize(repository) {
        Ok(checkout) => {
            let app = checkout.join("crates/app");
            if !app.is_dir() {
                bail!("{repository} is not a checkout of Catena: it has no directory crates/app");
            }
            format!("path = {}", toml_string(&app.to_string_lossy()))
        }
        Err(_not_a_directory) if repository.contains("://") => {
            format!("git = {}", toml_string(repository))
        }
        Err(error) => bail!(
            "{repository} is neither a directory ({error}) nor a URL, such as https://host/catena.git or ssh://git@host/catena.git"
        ),
    };

    let features = if options.queue {
        ", features = [\"queue\"]"
    } else {
        ""
    };
    let mut text = format!(
        "[package]\nname = \"{}\"\nversion = \"0.1.0\"\nedition = \"2024\"\n\n[dependencies]\ncatena-app = {{ {source}{features} }}\n",
        options.name
    );
    if options.grpc {
        text.push_str("prost = \"0.14\"\n");
    }

    text.push_str("tokio = { version = \"1\", features = [\"macros\", \"rt-multi-thread\"] }\n");
    if options.grpc {
        text.push_str("tonic = \"0.14\"\ntonic-prost = \"0.14\"\n\n[build-dependencies]\nprotox = \"0.10\"\ntonic-prost-build = \"0.14\"\n");
    }
    if options.queue {
        text.push_str("\n[features]\ndatabase-servers = [\"catena-app/database-servers\"]\nkafka = [\"catena-app/kafka\"]\n");
    }

    if is_in_workspace(&std::env::current_dir()?) {
        // Otherwise cargo would expect the package to be a member of that workspace.
        text.push_str("\n[workspace]\n");
    }
    Ok(text)
}

/// Whether the directory, or one above it, has the manifest of a workspace.
fn is_in_workspace(directory: &Path) -> bool {
    let manifests = directory.ancestors().map(|above| above.join("Cargo.toml"));
    let texts = manifests.filter_map(|path| fs::read_to_string(path).ok());
    let mut tables = texts.filter_map(|text| toml::from_str::<toml::Table>(&text).ok());
    tables.any(|manifest| manifest.contains_key("workspace"))
}

/// A string as TOML writes it. Strings of JSON are valid in TOML.
fn toml_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn main_file(options: &NewOptions, rest: bool) -> String {
    let name = &options.name;
    let (mut modules, mut routers, mut calls) = (String::new(), Vec::new(), Vec::new());
    let mut settings = vec![r#".listen("127.0.0.1:8091")"#.to_owned()];
    if options.grpc {
        modules.push_str("mod greeter;\n");
        calls.push(".grpc(greeter::service())".to_owned());
        calls.push(".descriptors(greeter::DESCRIPTORS)".to_owned());
    }

    if options.queue {
        modules.push_str("mod points;\n");
        routers.push("points::start(&app).await?");
        settings.push(format!(".database(\"sqlite:{name}-data.db\")"));
    }
    if rest {
        modules.push_str("mod rest;\n");
        routers.push("rest::routes()");
    }

    match routers[..] {
        [] => {}
        [only] => calls.push(format!(".http({only})")),
        [first, second, ..] => calls.push(format!(".http({first}.merge({second}))")),
    }

    // As rustfmt breaks lines.
    let [settings, calls] = [settings, calls].map(|calls| match &calls[..] {
        [only] => only.clone(),
        _ => format!("\n        {}", calls.join("\n        ")),
    });
    format!(
        "//! The service {name}. `cargo run -- --help` lists its settings.\n\n{modules}\nuse catena_app::{{App, Service, Settings, StartError}};\n\n\
         #[tokio::main]\nasync fn main() -> Result<(), StartError> {{\n    let defaults = Settings::new(\"{name}\"){settings};\n    \
         let app = App::from_args(defaults)?;\n    let service = Service::new(\"{name}\"){calls};\n    app.run(service).await\n}}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(name: &str, grpc: bool, repository: &str) -> NewOptions {
        NewOptions {
            name: name.to_owned(),
            rest: true,
            grpc,
            queue: false,
            repository: repository.to_owned(),
        }
    }

    #[test]
    fn package_has_the_selected_protocols() {
        let checkout = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
        let url = "https://example.com/catena.git";
        for (grpc, repository, source) in [(false, url, "git"), (true, checkout, "path")] {
            let files = files(&options("shop", grpc, repository)).unwrap();
            let manifest: toml::Table = toml::from_str(&files[0].1).unwrap();
            let app = &manifest["dependencies"]["catena-app"];
            assert!(app.get(source).is_some(), "{app:?}");
            assert_eq!(manifest["dependencies"].get("tonic").is_some(), grpc);
            assert_eq!(files.iter().any(|(path, _)| *path == "build.rs"), grpc);
        }
    }

    /// The suite `chain` runs the example.
    #[test]
    fn package_with_a_queue_is_the_example() {
        let mut options = options("points", false, "https://example.com/catena.git");
        (options.rest, options.queue) = (false, true);
        let files = files(&options).unwrap();
        let manifest: toml::Table = toml::from_str(&files[0].1).unwrap();
        let features = &manifest["dependencies"]["catena-app"]["features"];
        assert_eq!(features[0].as_str(), Some("queue"));
        assert!(manifest["features"]["kafka"].is_array());
        let example = include_str!("../../../app/examples/queue/main.rs");
        let code = |file: &str| file[file.find("\nmod ").unwrap()..].replace("pub(crate) ", "");
        assert_eq!(code(&files[1].1), code(example));
        let (path, points) = &files[3];
        assert_eq!(*path, "src/points.rs");
        let handlers = &points[points.find("const TABLES").unwrap()..];
        assert!(include_str!("../../../../docs/services/queue.md").contains(handlers));

        options.name = "shop".to_owned();
        let renamed = &super::files(&options).unwrap()[3].1;
        assert!(renamed.contains(r#"Tables::new("shop""#), "{renamed}");
    }

    #[test]
    fn mistakes_are_explained() {
        for (name, repository, expected) in [
            ("1shop", "https://example.com", "invalid package name"),
            ("Shop", "https://example.com", "invalid service name"),
            ("build", "https://example.com", "cargo does not accept"),
            ("shop", "/tmp", "not a checkout"),
            ("shop", "nowhere", "neither a directory"),
            ("shop", "git@host:catena.git", "ssh://git@host/catena.git"),
        ] {
            let error = files(&options(name, false, repository)).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
        let existing = create(Path::new("/tmp"), &[]).unwrap_err().to_string();
        assert!(existing.contains("exists already"), "{existing}");
    }

    #[test]
    fn workspace_above_the_package_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("inner");
        fs::create_dir(&inner).unwrap();
        let manifest = "[workspace.package]\nversion = \"1.0.0\"\n";
        fs::write(dir.path().join("Cargo.toml"), manifest).unwrap();
        assert!(is_in_workspace(&inner));
    }
}
