//! Applies, puts, undos and killed members in a random order, while clients call two gateways.

use std::{
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use framework::http_get;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use super::{Team, printed};

const STEPS: u64 = 24;

/// Set `SEED` for another order.
const DEFAULT_SEED: u64 = 3;

/// A limit has this burst, plus the number of its step. No client reaches it.
const BURST: u64 = 500_000;

/// For each document, the step that has published it. A response shows all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct State {
    /// `gateway/routes.yaml` and `_shared/values.yaml`, which only applies change.
    route: u64,
    shared: u64,
    /// `gateway/limits.yaml`, which puts change too.
    limit: u64,
    /// `_shared/extra.yaml`, which some applies prune; 0 without it.
    extra: u64,
    /// `gateway/motd.yaml`, which is not in the folder.
    motd: u64,
}

async fn observe(gateway: &str) -> State {
    let response = http_get(gateway, "/state").await.unwrap();
    assert_eq!(response.status, 200, "{}", response.body);
    let numbers: Vec<u64> = response
        .body
        .split(' ')
        .map(|word| word.parse().unwrap())
        .collect();
    let burst: u64 = response.headers["ratelimit-limit"]
        .to_str()
        .unwrap()
        .parse()
        .unwrap();
    State {
        route: numbers[0],
        shared: numbers[1],
        extra: numbers[2],
        motd: numbers[3],
        limit: burst - BURST,
    }
}

/// The states that a gateway serves, without repetitions.
async fn watch(gateway: String, is_done: Arc<AtomicBool>) -> Vec<State> {
    let mut seen = Vec::new();
    while !is_done.load(Relaxed) {
        seen.push(observe(&gateway).await);
        seen.dedup();
    }
    seen
}

fn limits(step: u64) -> String {
    let limit = format!("{{rate: 1000000/s, burst: {}}}", BURST + step);
    format!(
        "gateway: {{groups: {{limits: {{policies: {{paths: [{{path: /state, limits: [{limit}]}}]}}}}}}}}"
    )
}

/// The system, and a model of it.
struct Run {
    team: Team,
    random: StdRng,
    state: State,
    /// The state before the last apply, and the limit after it; `None` once it is undone.
    last_apply: Option<(State, u64)>,
}

impl Run {
    /// Writes the folder of a step, and returns the state after its apply.
    fn write_folder(&mut self, step: u64) -> State {
        let body = format!("{step} ${{shared}} ${{extra:0}} ${{motd:0}}");
        let routes =
            format!("gateway: {{routes: [{{path: /state, status: 200, body: '{body}'}}]}}");
        self.team.write("config/gateway/routes.yaml", &routes);
        self.team.write("config/gateway/limits.yaml", &limits(step));
        self.team
            .write("config/_shared/values.yaml", &format!("shared: {step}"));

        let extra = if self.random.random() { step } else { 0 };
        self.team.remove("config/_shared/extra.yaml");
        if extra > 0 {
            self.team
                .write("config/_shared/extra.yaml", &format!("extra: {extra}"));
        }
        State {
            route: step,
            shared: step,
            limit: step,
            extra,
            motd: self.state.motd,
        }
    }

    async fn step(&mut self, step: u64) {
        match self.random.random_range(0..8) {
            0..3 => {
                let next = self.write_folder(step);
                self.run("apply config --prune", None).await;
                self.last_apply = Some((self.state, step));
                self.state = next;
            }
            3 => {
                self.write_folder(step);
                self.team.write(
                    "config/gateway/limits.yaml",
                    &limits(step).replace("/s,", "/sec0nd,"),
                );
                self.run("apply config --prune", Some("expected a rate"))
                    .await;
            }
            4 => {
                self.team.write("put.yaml", &format!("motd: {step}"));
                self.run("ctl config put gateway motd.yaml put.yaml", None)
                    .await;
                self.state.motd = step;
            }
            5 => {
                self.team.write("put.yaml", &limits(step));
                self.run("ctl config put gateway limits.yaml put.yaml", None)
                    .await;
                self.state.limit = step;
            }
            _ => self.undo().await,
        }
    }

    async fn undo(&mut self) {
        let line = "apply config --undo";
        match self.last_apply {
            None => self.run(line, Some("no apply to undo")).await,
            Some((_, limit)) if limit != self.state.limit => {
                self.run(line, Some("since that apply")).await
            }
            Some((before, _)) => {
                self.run(line, None).await;
                self.state = State {
                    motd: self.state.motd,
                    ..before
                };
                self.last_apply = None;
            }
        }
    }

    /// Runs a command, which must succeed or be refused for this reason. Sometimes kills a member meanwhile.
    async fn run(&mut self, line: &str, refusal: Option<&str>) {
        let mut command = self.team.command(line);
        let child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let victim = self
            .random
            .random_ratio(1, 4)
            .then(|| self.random.random_range(0..3));
        if let Some(victim) = victim {
            sleep(Duration::from_millis(self.random.random_range(0..150))).await;
            self.team.store.members[victim].kill().unwrap();
        }
        let mut done = child.wait_with_output().unwrap();
        println!("{line}, with the victim {victim:?}: {}", printed(&done));

        if let Some(victim) = victim {
            let member = &mut self.team.store.members[victim];
            member.start().unwrap();
            member.ready().await.unwrap();
            // A command can fail while the store has no leader, and is then repeated.
            if !done.status.success()
                && refusal.is_none_or(|reason| !printed(&done).contains(reason))
            {
                done = self.team.command(line).output().unwrap();
                if refusal.is_none() && printed(&done).contains("no apply to undo") {
                    return;
                }
            }
        }

        let text = printed(&done);
        assert_eq!(done.status.success(), refusal.is_none(), "{line}: {text}");
        assert!(text.contains(refusal.unwrap_or_default()), "{line}: {text}");
    }
}

/// C4.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn each_response_fits_one_applied_state() {
    let seed = std::env::var("SEED").map_or(DEFAULT_SEED, |seed| seed.parse().unwrap());
    println!("SEED={seed}");
    let mut run = Run {
        team: Team::start(3).await,
        random: StdRng::seed_from_u64(seed),
        state: State::default(),
        last_apply: None,
    };
    // The second apply can be undone without the loss of the route.
    for step in [1, 2] {
        let next = run.write_folder(step);
        run.team.expect(0, "apply config --prune");
        run.last_apply = Some((run.state, step));
        run.state = next;
    }

    let gateways = [run.team.gateway().await, run.team.gateway().await];
    let is_done = Arc::new(AtomicBool::new(false));
    let clients = gateways
        .each_ref()
        .map(|(_, address)| tokio::spawn(watch(address.clone(), is_done.clone())));

    let mut states = vec![run.state];
    for step in 3..3 + STEPS {
        run.step(step).await;
        states.push(run.state);
    }
    for (_, address) in &gateways {
        let has_last = async || (observe(address).await == run.state).then_some(());
        framework::wait_until("the last state is served", crate::STEP_TIMEOUT, has_last)
            .await
            .unwrap();
    }

    is_done.store(true, Relaxed);
    for client in clients {
        let seen = client.await.unwrap();
        assert!(seen.len() > 1, "{seen:?}");
        let mut remaining = states.iter();
        for state in &seen {
            assert!(
                remaining.any(|applied| applied == state),
                "{state:?} of {seen:#?} is not in {states:#?}"
            );
        }
    }
}
