//! The project in `docs/examples/go`, with the commands and documents of `docs/services/go.md`.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use framework::{
    RunningTool, Suite, Target, Tool, copy_dir, free_port, http_get, http_send,
    programs::{Release, go_examples, root},
    with_time_limit,
};
use http_body_util::BodyExt;
use tokio::time::sleep;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{TIME_LIMIT, fixture::Chain, poll};

/// The pause between the requests of a customer.
const PAUSE: Duration = Duration::from_millis(20);

const GUIDE: &str = include_str!("../../../docs/services/go.md");

/// The text of the guide from this heading on.
fn section(heading: &str) -> Result<&'static str> {
    let (_, text) = GUIDE
        .split_once(&format!("\n## {heading}\n"))
        .context("the guide has no such section")?;
    Ok(text.split("\n## ").next().unwrap_or(text))
}

/// The arguments of the command of a section that begins with `catena START`.
fn command(heading: &str, start: &str) -> Result<&'static str> {
    let lines = section(heading)?.lines();
    lines
        .filter_map(|line| line.strip_prefix("catena "))
        .find(|arguments| arguments.starts_with(start))
        .with_context(|| format!("{heading} has no command `catena {start}`"))
}

/// The blocks of YAML in a section.
fn documents(heading: &str) -> Result<Vec<&'static str>> {
    let blocks = section(heading)?.split("```");
    Ok(blocks
        .filter_map(|block| block.strip_prefix("yaml\n"))
        .collect())
}

pub(crate) fn add(suite: &mut Suite) {
    suite.add("go_project::is_developed_and_tested".to_owned(), develop);
    for (name, registry) in [
        ("catena", Target::Catena),
        ("etcd", Target::Etcd(Release::V37)),
    ] {
        suite.add(format!("go_project::is_released_on_{name}"), move || {
            run(registry)
        });
    }
}

fn copy_example(directory: &Path) -> Result<()> {
    Ok(copy_dir(&root().join("docs/examples/go"), directory)?)
}

/// `catena` in a directory.
fn catena_in(directory: &Path) -> Tool {
    Tool::new("env".into())
        .leading_arg(&format!("--chdir={}", directory.display()))
        .leading_arg(&framework::catena_binary().display().to_string())
}

#[tokio::main(flavor = "current_thread")]
async fn develop() -> Result<()> {
    // With these flags, Go finds the packages that it has compiled for the other tests.
    go_examples()?;
    let directory = tempfile::tempdir()?;
    let project = directory.path().join("go");
    copy_example(&project)?;
    let catena = catena_in(&project);

    let files = [
        "catena.yaml",
        "config/folder.yaml",
        "config/gateway/routes.yaml",
    ];
    let documents = documents("Develop")?;
    for (index, file) in files.into_iter().enumerate() {
        assert_eq!(fs::read_to_string(project.join(file))?, documents[index]);
    }

    // CI vets the example separately, and only this package has tests.
    let test = command("Test", "dev")?.replace("./...", "-vet=off ./system");
    let tested = catena.run(&test.split(' ').collect::<Vec<_>>())?;
    ensure!(tested.ok()?.starts_with("ok"));
    catena.run(&["apply", "config", "--check"])?.ok()?;
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn run(registry: Target) -> Result<()> {
    let chain = Chain::new(registry).await?;
    let result = with_time_limit(TIME_LIMIT, release(&chain)).await;
    chain.finish(result)
}

/// The section with the commands that start an environment.
const START: &str = "Staging and production";

/// The project in one namespace.
struct Environment {
    catena: Tool,
    namespace: &'static str,
    binaries: PathBuf,
    gateway: String,
}

impl Environment {
    /// Applies the folder, and starts a gateway and version 1 of each program.
    async fn start(chain: &Chain, namespace: &'static str) -> Result<(Self, Vec<RunningTool>)> {
        let environment = Self {
            catena: catena_in(Path::new(&chain.path("go")))
                .env("CATENA_ENDPOINTS", &chain.store.endpoints())
                .env("CATENA_GATEWAY_ADMIN_LISTEN", "127.0.0.1:0")
                .env("CATENA_NAMESPACE", namespace),
            namespace,
            binaries: go_examples()?,
            gateway: format!("127.0.0.1:{}", free_port()),
        };
        environment.run(command(START, "apply")?).await?;

        let gateway = environment.arguments(command(START, "run gateway")?);
        let mut running = vec![environment.catena.spawn(&gateway)?];
        for program in ["prices", "reporter", "api"] {
            let line = command(START, &format!("register {program}"))?;
            running.push(environment.register(line, &format!("{program}-1")).await?);
        }
        poll("the price arrives", async || {
            let response = http_get(&environment.gateway, "/prices/tea").await.ok()?;
            (response.status == 200).then_some(())
        })
        .await?;
        Ok((environment, running))
    }

    /// Adapts a command of the guide to this environment.
    fn arguments(&self, line: &str) -> Vec<String> {
        let adapt = |word: &str| match word.split('/').collect::<Vec<_>>()[..] {
            ["bin", _version, program] => self.binaries.join(program).display().to_string(),
            _ => word
                .replace("staging", self.namespace)
                .replace("127.0.0.1:8081", &self.gateway),
        };
        line.split(' ').map(adapt).collect()
    }

    async fn run(&self, line: &'static str) -> Result<String> {
        let catena = self.catena.clone();
        let arguments = self.arguments(line);
        let done = tokio::task::spawn_blocking(move || catena.run(&arguments));
        done.await??.ok().context(line)
    }

    async fn register(&self, line: &str, id: &str) -> Result<RunningTool> {
        let line = line.replace(" -- ", &format!(" --id {id} -- "));
        let register = self.catena.spawn(&self.arguments(&line))?;
        poll(&format!("{id} is healthy"), async || {
            register
                .output()
                .contains("the program is healthy")
                .then_some(())
        })
        .await?;
        Ok(register)
    }

    /// Asks for the price until `stop`, and returns the different responses.
    fn customer(&self, stop: &CancellationToken) -> AbortOnDropHandle<Result<BTreeSet<String>>> {
        let gateway = self.gateway.clone();
        let stop = stop.clone();
        AbortOnDropHandle::new(tokio::spawn(async move {
            let mut responses = BTreeSet::new();
            while !stop.is_cancelled() {
                responses.insert(http_get(&gateway, "/prices/tea").await?.body);
                sleep(PAUSE).await;
            }
            Ok(responses)
        }))
    }

    /// How many of some responses have the price of version 2.
    async fn count_new_prices(&self, requests: usize) -> Result<usize> {
        let mut count = 0;
        for _ in 0..requests {
            let response = http_get(&self.gateway, "/prices/tea").await?;
            ensure!(response.status == 200, "{response:?}");
            count += usize::from(response.body.contains("320"));
        }
        Ok(count)
    }
}

/// E1, E2. Version 2 of `prices` gets another menu from a gray rule, so that its answers can be counted.
async fn release(chain: &Chain) -> Result<()> {
    copy_example(Path::new(&chain.path("go")))?;
    let (staging, _running) = Environment::start(chain, "staging").await?;
    let (production, mut running) = Environment::start(chain, "production").await?;
    let stop = CancellationToken::new();
    let customers = [staging.customer(&stop), production.customer(&stop)];

    let shared = PathBuf::from(chain.path("go/config/_namespaces/production/_shared"));
    fs::create_dir(&shared)?;
    let split = documents("Release")?[0];
    let publish = async |document: &str| {
        fs::write(shared.join("canary.yaml"), document)?;
        production.run(command("Release", "apply")?).await
    };
    publish(&split.replace("weight: 10", "weight: 0")).await?;
    let canary = command("Release", "register")?;
    let _canary = production.register(canary, "prices-2").await?;
    fs::write(chain.path("go/menu.yaml"), "menu: {tea: 320}")?;
    production
        .run("ctl config gray put prices menu.yaml new menu.yaml --id=prices-2")
        .await?;
    assert_eq!(production.count_new_prices(100).await?, 0);

    // At 10 %, a count outside this range has a probability below one in a million.
    publish(split).await?;
    let count = production.count_new_prices(600).await?;
    ensure!((25..=100).contains(&count), "{count} of 600");

    let new_api = command(START, "register api")?.replace("version 1", "version 2");
    let _new_api = production.register(&new_api, "api-2").await?;
    let mut streams = Vec::new();
    for _ in 0..10 {
        streams.push(http_send(&production.gateway, "GET", "/prices/tea/events", &[], "").await?);
    }
    let (code, log) = running.pop().context("no api")?.terminate().await?;
    ensure!(code == 0, "{log}");
    for stream in streams {
        let events = stream.into_body().collect().await?.to_bytes();
        assert_eq!(String::from_utf8_lossy(&events).matches("EUR").count(), 5);
    }

    production.run(command("Roll back", "apply")?).await?;
    assert_eq!(production.count_new_prices(100).await?, 0);

    stop.cancel();
    let [in_staging, in_production] = customers;
    let in_staging = in_staging.await??;
    ensure!(
        in_staging.iter().eq([r#"{"cents":300,"currency":"TEST"}"#]),
        "{in_staging:?}"
    );
    let expected = [
        r#"{"cents":300,"currency":"EUR"}"#,
        r#"{"cents":320,"currency":"EUR"}"#,
    ];
    for response in in_production.await?? {
        ensure!(expected.contains(&response.as_str()), "{response}");
    }
    Ok(())
}
