//! Clients of the chat service in Python, JavaScript and Go, generated with the tools of each
//! language from `proto/example/chat.proto`, and browsers with the gateway's page. All share one
//! room, over two chat services.
//!
//! Each program gets an address, the name of the room and its own name. It prints `joined`, and
//! each message of the room as `NAME: TEXT`. It sends each line of its input, and ends with its
//! input.
//!
//! | program | needs |
//! |---|---|
//! | `chat.py` | python3 with venv and pip |
//! | `chat.js` | node, npm |
//! | `go/main.go` | go, and Python's protoc |
//! | `browser.js` | node, npm, chromium |

mod install;
mod load;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use framework::{Cluster, RunningTool, Setup, Target, Tool, wait_until};

pub(crate) use install::{Programs, programs};
pub(crate) use load::{lost_clients_leave_nothing_behind, thousands_of_clients_share_a_service};

const ROOM: &str = "salon d'été";

/// Time limit for a message to reach every client. The gateway needs some seconds to notice that a
/// chat service was killed.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// A client in the room.
struct Client {
    name: &'static str,
    running: RunningTool,
}

impl Client {
    fn start(program: &Tool, address: &str, name: &'static str) -> Result<Self> {
        let running = program.spawn(&[address, ROOM, name])?;
        Ok(Self { name, running })
    }

    /// The messages of the room that it has printed.
    fn messages(&self) -> Vec<String> {
        let printed = self.running.output();
        let whole = printed.rfind('\n').map_or("", |end| &printed[..end]);
        let messages = whole.lines().filter(|line| line.contains(": hello"));
        messages.map(str::to_owned).collect()
    }

    /// Ends the program, which must succeed.
    async fn finish(mut self) -> Result<()> {
        self.running.close_stdin();
        let (code, printed) = self.running.wait().await?;
        ensure!(code == 0, "{}: exit code {code}: {printed}", self.name);
        Ok(())
    }
}

/// Starts a service of the binary, and returns its address.
async fn start(service: &str, endpoints: &str) -> Result<(RunningTool, String)> {
    let running = Tool::new(Target::Catena.program()?).spawn(&[
        "run",
        service,
        "--endpoints",
        endpoints,
        "--chat-listen=127.0.0.1:0",
        "--gateway-listen=127.0.0.1:0",
    ])?;
    let begin = format!("{service} ");
    let table = running.wait_for_output(&begin).await?;
    let line = table.lines().find(|line| line.starts_with(&begin));
    let address = line.and_then(|line| line.split_whitespace().nth(1)?.split("//").nth(1));
    let address = address.with_context(|| format!("no address in {table}"))?;
    Ok((running, address.to_owned()))
}

/// Each client says hello, one after the other. Each must print all messages in that order.
async fn greet(clients: &[Client], expected: &mut Vec<String>) -> Result<()> {
    for sender in clients {
        // HTML in a text must be shown unchanged.
        let text = format!("hello <b>{}</b> &amp; 你好", expected.len());
        sender.running.write_stdin(&format!("{text}\n"))?;
        expected.push(format!("{}: {text}", sender.name));

        for reader in clients {
            let what = format!("{} gets the message of {}", reader.name, sender.name);
            let delivered = wait_until(&what, DELIVERY_TIMEOUT, async || {
                (reader.messages().len() >= expected.len()).then_some(())
            });
            delivered.await.with_context(|| reader.running.output())?;
            ensure!(
                reader.messages() == *expected,
                "{}",
                reader.running.output()
            );
        }
    }
    Ok(())
}

/// The browsers and the client in JavaScript continue after the first chat service is killed.
pub(crate) async fn clients_share_a_room(programs: &Programs) -> Result<()> {
    let cluster = Cluster::start(Setup::new(Target::Catena, 1)).await?;
    let endpoints = cluster.endpoints();
    let (first_service, first) = start("chat", &endpoints).await?;

    let (_second_service, second) = start("chat", &endpoints).await?;
    let (_gateway, gateway) = start("gateway", &endpoints).await?;
    let mut clients = vec![
        Client::start(&programs.node, &second, "node")?,
        Client::start(&programs.browser, &gateway, "ann")?,
        Client::start(&programs.browser, &gateway, "bob")?,
        Client::start(&programs.python, &first, "python")?,
        Client::start(&programs.go, &first, "go")?,
    ];
    for client in &clients {
        client.running.wait_for_output("joined\n").await?;
    }

    let mut expected = Vec::new();
    greet(&clients, &mut expected).await?;
    for client in clients.split_off(3) {
        client.finish().await?;
    }

    // Dropping it kills the process.
    drop(first_service);
    greet(&clients, &mut expected).await?;

    for client in clients {
        client.finish().await?;
    }
    Ok(())
}
