//! A built-in service needs one folder, `notes`, and one entry in the list of services.
//!
//! This executable is both the test and, when a variable is set, the `catena` program with the
//! further service.

mod notes;

use std::{env, fs, process::ExitCode, time::Duration};

use anyhow::{Result, ensure};
use framework::{
    RunningTool, Suite, Tool, free_port, free_port_range, http_get, http_request,
    http_request_with, wait_until,
};
use tokio::runtime::Runtime;

/// The variable that makes this executable the program.
const IS_PROGRAM: &str = "MODULE_TEST_IS_PROGRAM";

/// Time limit for each step, on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> ExitCode {
    if env::var_os(IS_PROGRAM).is_some() {
        return catena::main_with(&[&notes::NotesModule]);
    }

    let mut suite = Suite::from_args();
    suite.add(
        "service_appears_in_dev_ctl_doctor_and_the_gateway".to_owned(),
        || Runtime::new()?.block_on(dev()),
    );
    suite.add("service_appears_in_up_and_run".to_owned(), || {
        Runtime::new()?.block_on(up_and_run())
    });
    suite.add("rule_for_a_route_applies_to_its_method".to_owned(), || {
        Runtime::new()?.block_on(access_rule())
    });
    suite.add("declarations_have_their_effects".to_owned(), || {
        Runtime::new()?.block_on(declarations())
    });
    suite.add(
        "service_that_is_turned_off_appears_nowhere".to_owned(),
        || Runtime::new()?.block_on(turned_off()),
    );
    suite.add("route_has_its_default_access".to_owned(), || {
        Runtime::new()?.block_on(default_access())
    });
    suite.run()
}

/// The program, with the address of its store.
fn catena(port: u16) -> Result<Tool> {
    let program = Tool::new(env::current_exe()?).env(IS_PROGRAM, "1");
    let endpoint = format!("http://127.0.0.1:{port}");
    Ok(program
        .env("CATENA_ENDPOINTS", &endpoint)
        .env("ETCDCTL_ENDPOINTS", &endpoint))
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Waits until the gateway returns a note with this signature.
async fn wait_for_note(gateway: u16, signature: &str) -> Result<()> {
    let expected = format!(r#""text":"tea, by {signature}""#);
    wait_until(&expected, STEP_TIMEOUT, async || {
        let response = http_get(&format!("127.0.0.1:{gateway}"), "/notes/tea").await;
        response.ok()?.body.contains(&expected).then_some(())
    })
    .await
}

async fn dev() -> Result<()> {
    let [store, peer, gateway] = [(); 3].map(|()| free_port());
    let catena = catena(store)?;
    let line =
        format!("dev --client-port={store} --peer-port={peer} --http-port={gateway} --grpc-port=0");
    let dev = catena.spawn(&words(&line))?;
    dev.wait_for_output("catena.notes.Notes").await?;
    wait_for_note(gateway, "Ann").await?;
    let document = http_get(&format!("127.0.0.1:{gateway}"), "/openapi.json")
        .await?
        .body;
    for part in ["/notes/{text}", "Returns the note about a topic"] {
        ensure!(document.contains(part), "{part}: {document}");
    }

    let put = |text| catena.run_with_input(&words("ctl config put notes a.yaml -"), text);
    let refusal = put("notes: { signatur: Bob }")?.err()?;
    ensure!(refusal.contains("did you mean signature?"), "{refusal}");
    put("notes: { signature: Bob }")?.ok()?;
    wait_for_note(gateway, "Bob").await?;

    for (line, expected) in [
        (
            "doctor notes --notes-signature=Cy",
            "notes are signed by Cy",
        ),
        ("config explain --live", "notes/a.yaml version 1"),
        ("ctl notes namespace --namespace=test", "notes of test"),
        ("ctl svc ls notes", "grpc://127.0.0.1:"),
        ("routes --path=/notes/tea", "catena.notes.Notes/Read"),
        ("run --help", "--notes-signature"),
    ] {
        let output = catena.run(&words(line))?.ok()?;
        ensure!(output.contains(expected), "{line}: {output}");
    }
    let (code, printed) = dev.interrupt().await?;
    ensure!(code == 0, "{printed}");
    Ok(())
}

/// `catena dev`, and the addresses of its gateway and its console.
struct Dev {
    catena: Tool,
    _process: RunningTool,
    gateway: String,
    console: String,
}

impl Dev {
    async fn start(flags: &str) -> Result<Self> {
        let [store, peer, gateway, console] = [(); 4].map(|()| free_port());
        let catena = catena(store)?;
        let line = format!(
            "dev --client-port={store} --peer-port={peer} --http-port={gateway} --console-port={console} \
             --grpc-port=0 {flags}"
        );
        let process = catena.spawn(&words(&line))?;
        process.wait_for_output("Try:").await?;
        Ok(Self {
            catena,
            _process: process,
            gateway: format!("127.0.0.1:{gateway}"),
            console: format!("127.0.0.1:{console}"),
        })
    }

    fn run(&self, line: &str) -> Result<String> {
        self.catena.run(&words(line))?.ok()
    }
}

async fn wait_for_text(address: &str, path: &str, expected: &str) -> Result<()> {
    wait_until(expected, STEP_TIMEOUT, async || {
        http_get(address, path)
            .await
            .ok()?
            .body
            .contains(expected)
            .then_some(())
    })
    .await
}

async fn declarations() -> Result<()> {
    let dev = Dev::start("--gateway-built-in=notes").await?;
    dev.run("etcdctl put /notes/v1/default/tea a")?;
    dev.run("etcdctl put /notes/v1/default/cake b")?;

    wait_for_text(&dev.gateway, "/pins", r#""data":2"#).await?;
    wait_for_text(&dev.gateway, "/openapi.json", "count the pinned notes").await?;
    ensure!(dev.run("routes")?.contains("/pins/exact"));

    wait_for_text(
        &dev.console,
        "/console/",
        r#"<a href="pins">Pinned notes</a>"#,
    )
    .await?;
    wait_for_text(&dev.console, "/console/pins", "2 notes are pinned").await?;

    let status = dev.catena.run(&["status"])?;
    ensure!(format!("{status:?}").contains("unpin a note"), "{status:?}");

    // The console's editor writes no key of a root.
    let change = r#"{"action":"put-key","key":"/notes/v1/default/tea","value":"b"}"#;
    let json = [("content-type", "application/json")];
    let preview =
        http_request_with(&dev.console, "POST", "/console/preview", &json, change).await?;
    ensure!(
        preview.body.contains("belongs to Catena"),
        "{}",
        preview.body
    );
    Ok(())
}

async fn turned_off() -> Result<()> {
    let dev = Dev::start("--gateway-built-in=chat").await?;
    wait_for_text(&dev.gateway, "/openapi.json", "/chat").await?;
    wait_until(
        "the gateway has recorded its services",
        STEP_TIMEOUT,
        async || (!dev.run("routes").ok()?.contains("/pins")).then_some(()),
    )
    .await?;

    let mut texts = vec![
        dev.run("routes")?,
        http_get(&dev.gateway, "/openapi.json").await?.body,
    ];
    for page in ["", "routes", "api", "services", "traces"] {
        texts.push(
            http_get(&dev.console, &format!("/console/{page}"))
                .await?
                .body,
        );
    }
    for text in texts {
        for trace in [
            "/pins",
            "Pinned notes",
            "/notes/",
            "/users",
            "/orders",
            "Orders and queue",
        ] {
            ensure!(!text.contains(trace), "{trace}: {text}");
        }
    }
    ensure!(http_get(&dev.gateway, "/pins").await?.status == 404);
    ensure!(http_get(&dev.console, "/console/pins").await?.status == 404);
    Ok(())
}

async fn default_access() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("auth.yaml").display().to_string();
    catena(0)?.run(&["ctl", "auth", "init", &file])?.ok()?;
    let dev = Dev::start(&format!("--gateway-built-in=notes --auth={file}")).await?;

    wait_for_text(&dev.gateway, "/pins", r#""data":0"#).await?;
    for (scope, expected) in [("editor", 200), ("reader", 403)] {
        let token = dev.run(&format!("ctl auth token ann --scope={scope} --auth={file}"))?;
        let token = token
            .split_whitespace()
            .find(|word| word.starts_with("eyJ"));
        let header = [(
            "authorization",
            &*format!("Bearer {}", token.unwrap_or_default()),
        )];
        let response = http_request_with(&dev.gateway, "GET", "/pins/exact", &header, "").await?;
        ensure!(response.status == expected, "{scope}: {}", response.body);
    }
    Ok(())
}

async fn up_and_run() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (store, gateway) = (free_port_range(2), free_port());
    let catena = catena(store)?;
    let line = format!(
        "up --members=1 --first-port={store} --http-port={gateway} --grpc-port=0 --data-dir={}",
        dir.path().display()
    );
    let up = catena.spawn(&words(&line))?;
    up.wait_for_output("Ctrl-C stops").await?;
    wait_for_note(gateway, "Ann").await?;

    // The gateway balances between this instance and that of `up`.
    let run = catena.spawn(&words("run notes --notes-signature=Cy"))?;
    wait_for_note(gateway, "Cy").await?;
    for process in [run, up] {
        let (code, printed) = process.interrupt().await?;
        ensure!(code == 0, "{printed}");
    }
    Ok(())
}

async fn access_rule() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [store, peer, notes] = [(); 3].map(|()| free_port());
    let catena = Tool::new(env::current_exe()?).env(IS_PROGRAM, "1");
    let file = dir.path().join("auth.yaml");
    let init = format!("ctl auth init {}", file.display());
    catena.run(&words(&init))?.ok()?;

    let public = fs::read_to_string(&file)?
        + "  access:\n    - { path: /catena.notes.Notes/Read, public: true }\n";
    let rule = "    - { path: '/notes/{topic}', scopes: [admin] }\n";
    fs::write(&file, public.clone() + rule)?;

    let line = format!(
        "run notes --registry=embedded --data-dir={} --listen-client-urls=http://127.0.0.1:{store} \
         --advertise-client-urls=http://127.0.0.1:{store} --listen-peer-urls=http://127.0.0.1:{peer} \
         --notes-listen=127.0.0.1:{notes} --auth={}",
        dir.path().join("data").display(),
        file.display()
    );
    let run = catena.spawn(&words(&line))?;
    run.wait_for_output("catena.notes.Notes").await?;

    let wait_for = async |needs_token: bool| {
        wait_until("the rules apply", STEP_TIMEOUT, async || {
            let address = format!("127.0.0.1:{notes}");
            let response = http_request(&address, "POST", "/catena.notes.Notes/Read", "{}").await;
            ((response.ok()?.status == 401) == needs_token).then_some(())
        })
        .await
    };

    wait_for(true).await?;
    fs::write(&file, public)?;
    wait_for(false).await
}
