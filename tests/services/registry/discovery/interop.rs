//! Interoperability with other registries on etcd: kratos, etcd's naming package for gRPC, and
//! go-zero. Programs with the original Go libraries discover Catena's registrations, and the other
//! way round.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_registry::{
    Change, Discovery, Instance, Layout, Override, RegisterOptions, Registrar, Registration,
    Registry, RegistryOptions, ServiceName, Status,
};
use framework::{RunningTool, Target, Tool, programs::RegistryLibrary, wait_until};
use futures_util::future::LocalBoxFuture;
use tokio::runtime;

use crate::fixture::{
    Fixture, SHORT_TTL, STEP_TIMEOUT, case, wait_for_change, wait_for_ids, wait_registered,
};

/// A case with a program that uses another library.
pub(crate) type Case =
    framework::Case<for<'a> fn(&'a InteropFixture) -> LocalBoxFuture<'a, Result<()>>>;

pub(crate) const CASES: &[Case] = &[
    case!(other_libraries_discover_catena_registrations),
    case!(other_libraries_see_expired_registrations),
    case!(other_libraries_see_registrations_return),
    case!(catena_discovers_registrations_of_other_libraries),
    case!(catena_sees_registrations_of_other_libraries_expire),
    case!(registrations_of_both_are_discovered),
    case!(calls_of_other_libraries_follow_overrides),
    case!(other_libraries_discover_services_of_the_binary),
];

/// A store, and a program that uses another library.
pub(crate) struct InteropFixture {
    pub(crate) fixture: Fixture,
    /// The library that the program uses.
    pub(crate) other_library: RegistryLibrary,
    pub(crate) program: Tool,
}

/// Addresses that the other program registers.
const FOREIGN_ADDRESS: &str = "127.9.9.9:7000";
const NEW_FOREIGN_ADDRESS: &str = "127.9.9.9:7001";

impl InteropFixture {
    fn layout(&self) -> Layout {
        match self.other_library {
            RegistryLibrary::Kratos => Layout::Kratos,
            RegistryLibrary::GrpcNaming => Layout::GrpcNaming,
            RegistryLibrary::GoZero => Layout::GoZero,
        }
    }

    async fn register(&self) -> Result<Registration> {
        self.fixture.register(1, &[self.layout()]).await
    }

    /// Starts a program that discovers the service with the other library.
    fn discover(&self) -> Result<RunningTool> {
        self.run(&["discover", self.fixture.service.as_str()])
    }

    /// Starts a program that registers an instance with the other library.
    async fn register_foreign(&self) -> Result<RunningTool> {
        let foreign = self.run(&["register", self.fixture.service.as_str(), FOREIGN_ADDRESS])?;
        wait_for_line(&foreign, &format!("{FOREIGN_ADDRESS:?}")).await?;
        Ok(foreign)
    }

    fn run(&self, args: &[&str]) -> Result<RunningTool> {
        let args = [&[self.fixture.endpoint.as_str()], args].concat();
        self.program.spawn(&args)
    }

    /// The line that the discovering program prints when the service has exactly these instances.
    fn line(&self, instances: &[&Instance]) -> String {
        let shown = |instance: &&Instance| match self.other_library {
            // The program decodes the value and prints it encoded again, so the line matches only
            // if Catena's encoding is identical to that of the library.
            RegistryLibrary::Kratos => Layout::Kratos.value(instance),
            RegistryLibrary::GrpcNaming | RegistryLibrary::GoZero => {
                format!("{:?}", instance.endpoints[0].address())
            }
        };
        let shown: Vec<_> = instances.iter().map(shown).collect();
        format!("[{}]", shown.join(","))
    }
}

/// Waits until the last line that a program has printed is `expected`.
async fn wait_for_line(program: &RunningTool, expected: &str) -> Result<()> {
    wait_until(
        &format!("{expected} is printed"),
        STEP_TIMEOUT,
        async || {
            let printed = program.output();
            let last = printed.strip_suffix('\n')?.lines().next_back()?;
            (last == expected).then_some(())
        },
    )
    .await
    .with_context(|| format!("printed:\n{}", program.output()))
}

fn address(change: &Change) -> Option<String> {
    match &*change.all {
        [only] => only.endpoints.first().map(ToString::to_string),
        _ => None,
    }
}

async fn other_libraries_discover_catena_registrations(interop: &InteropFixture) -> Result<()> {
    let registration = interop.register().await?;
    let foreign = interop.discover()?;
    wait_for_line(&foreign, &interop.line(&[&registration.instance()])).await?;

    registration
        .update(|instance| {
            instance.endpoints = vec!["grpc://127.1.0.77:50051".parse().expect("an endpoint")];
            instance.weight = 7;
            instance.metadata.insert("k".to_owned(), "<v>".to_owned());
        })
        .await?;
    wait_for_line(&foreign, &interop.line(&[&registration.instance()])).await?;

    // The other layouts have no draining state, so the instance is removed from them.
    registration.drain(Duration::ZERO).await?;
    wait_for_line(&foreign, "[]").await?;
    registration
        .update(|instance| instance.status = catena_registry::Status::Up)
        .await?;
    wait_for_line(&foreign, &interop.line(&[&registration.instance()])).await?;
    registration.deregister().await?;
    wait_for_line(&foreign, "[]").await
}

async fn other_libraries_see_expired_registrations(interop: &InteropFixture) -> Result<()> {
    let (registration, process) = register_on_own_runtime(interop)?;
    let foreign = interop.discover()?;
    wait_for_line(&foreign, &interop.line(&[&registration.instance()])).await?;
    // Stops all tasks at once, as when the process is killed, so that nothing deregisters.
    process.shutdown_background();
    wait_for_line(&foreign, "[]").await
}

/// Registers an instance on a tokio runtime of its own.
fn register_on_own_runtime(interop: &InteropFixture) -> Result<(Registration, runtime::Runtime)> {
    std::thread::scope(|scope| {
        let started = scope.spawn(|| {
            let process = runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()?;
            let options = RegisterOptions {
                ttl: SHORT_TTL,
                layouts: vec![interop.layout()],
                ..RegisterOptions::default()
            };

            let registration = process.block_on(async {
                let registration = interop
                    .fixture
                    .registry()?
                    .register(interop.fixture.instance(1), options)
                    .await?;
                wait_registered(&registration).await?;
                anyhow::Ok(registration)
            })?;
            Ok((registration, process))
        });
        started.join().ok().context("registering does not panic")?
    })
}

async fn other_libraries_see_registrations_return(interop: &InteropFixture) -> Result<()> {
    let registration = interop.register().await?;
    let (lease, _) = wait_registered(&registration).await?;
    let foreign = interop.discover()?;
    let expected = interop.line(&[&registration.instance()]);
    wait_for_line(&foreign, &expected).await?;

    let before = foreign.output().lines().count();
    interop.fixture.kv.lease_revoke(lease).await?;
    wait_until(
        "the program sees the instance return",
        STEP_TIMEOUT,
        async || {
            // The program may receive deletion and creation in one response. It then prints only
            // the result, which is the same line as before.
            let printed = foreign.output();
            let since: Vec<_> = printed.lines().skip(before).collect();
            let (now, _) = wait_registered(&registration).await.ok()?;
            (now != lease && since.last() == Some(&expected.as_str())).then_some(())
        },
    )
    .await
    .with_context(|| format!("printed:\n{}", foreign.output()))
}

async fn catena_discovers_registrations_of_other_libraries(interop: &InteropFixture) -> Result<()> {
    let mut watcher = interop.fixture.watch().await?;
    wait_for_ids(&mut watcher, &[]).await?;

    let mut foreign = interop.register_foreign().await?;
    let at = |address: &str| {
        let expected = format!("grpc://{address}");
        move |change: &Change| self::address(change).as_ref() == Some(&expected)
    };
    let change = wait_for_change(&mut watcher, FOREIGN_ADDRESS, at(FOREIGN_ADDRESS)).await?;
    check_foreign_metadata(interop, &change.all[0])?;
    foreign.write_stdin(&format!("{NEW_FOREIGN_ADDRESS}\n"))?;

    let change =
        wait_for_change(&mut watcher, NEW_FOREIGN_ADDRESS, at(NEW_FOREIGN_ADDRESS)).await?;
    check_foreign_metadata(interop, &change.all[0])?;
    foreign.close_stdin();
    wait_for_ids(&mut watcher, &[]).await?;

    let (code, printed) = foreign.wait().await?;
    ensure!(code == 0, "{code}: {printed}");
    Ok(())
}

/// Checks that the metadata of the other library is understood.
fn check_foreign_metadata(interop: &InteropFixture, foreign: &Instance) -> Result<()> {
    let metadata = |key: &str| foreign.metadata.get(key).map(String::as_str);
    let is_complete = match interop.other_library {
        RegistryLibrary::Kratos => {
            let fields = (
                foreign.id.as_str(),
                foreign.version.as_str(),
                foreign.weight,
            );
            fields == ("Host-7", "v2", 30) && metadata("k") == Some("<v>")
        }
        RegistryLibrary::GrpcNaming => {
            foreign.id == foreign.endpoints[0].address() && metadata("zone") == Some("a")
        }
        RegistryLibrary::GoZero => foreign.id.parse::<i64>().is_ok_and(|lease| lease != 0),
    };
    ensure!(is_complete, "{foreign:?}");
    Ok(())
}

async fn catena_sees_registrations_of_other_libraries_expire(
    interop: &InteropFixture,
) -> Result<()> {
    let mut watcher = interop.fixture.watch().await?;
    let foreign = interop.register_foreign().await?;
    wait_for_change(&mut watcher, FOREIGN_ADDRESS, |change| {
        change.all.len() == 1
    })
    .await?;
    // Dropping the program kills it.
    drop(foreign);
    let change = wait_for_ids(&mut watcher, &[]).await?;
    ensure!(!change.stale);
    Ok(())
}

async fn registrations_of_both_are_discovered(interop: &InteropFixture) -> Result<()> {
    let registration = interop.register().await?;
    let _registered = interop.register_foreign().await?;
    let foreign = interop.discover()?;
    let mut watcher = interop.fixture.watch().await?;
    let two = |change: &Change| change.all.len() == 2;
    let both = wait_for_change(&mut watcher, "both", two).await?.all;
    let is_theirs = |instance: &Instance| instance.endpoints[0].address() == FOREIGN_ADDRESS;
    let other = both.iter().find(|instance| is_theirs(instance));
    let other = other.context("the foreign instance is missing")?;
    // Both lists are sorted by address or id, so Catena's instance comes first.
    wait_for_line(&foreign, &interop.line(&[&registration.instance(), other])).await
}

/// `catena run` registers its service for the other libraries without further settings. The service
/// is always named `user`, so instances of other cases may be registered too.
async fn other_libraries_discover_services_of_the_binary(interop: &InteropFixture) -> Result<()> {
    let store = &interop.fixture.endpoint;
    let binary = Tool::new(Target::Catena.program()?).spawn(&[
        "run",
        "user",
        "--user-listen=127.0.0.1:0",
        "--user-ttl=2s",
        // The cases share the store, which accepts only one database for all instances of a service.
        "--user-database=store:",
        &format!("--endpoints={store}"),
    ])?;

    let table = binary.wait_for_output("user ").await?;
    let address = table.lines().find_map(|line| {
        let (_, address) = line.strip_prefix("user ")?.split_once("grpc://")?;
        address.split_whitespace().next()
    });
    let address = address.with_context(|| format!("no address in {table}"))?;

    let name = match interop.other_library {
        RegistryLibrary::Kratos | RegistryLibrary::GrpcNaming => "user",
        RegistryLibrary::GoZero => "user.rpc",
    };
    let foreign = interop.run(&["discover", name])?;
    wait_until_shown(&foreign, address, true).await?;

    let registry = Registry::new(interop.fixture.kv.clone(), RegistryOptions::default())?;
    let known = registry.instances(&ServiceName::new("user")?).await?;
    let instances = known.instances.iter();
    let same = instances.filter(|instance| instance.endpoints[0].address() == address);
    ensure!(same.count() == 1, "{known:?}");

    // Dropping the program kills it. Then its lease expires, with all keys.
    drop(binary);
    wait_until_shown(&foreign, address, false).await
}

/// Waits until the last line that a program has printed has an address, or does not have it.
async fn wait_until_shown(program: &RunningTool, address: &str, expected: bool) -> Result<()> {
    let what = format!("{address} is shown: {expected}");
    wait_until(&what, STEP_TIMEOUT, async || {
        let printed = program.output();
        let last = printed.strip_suffix('\n')?.lines().next_back()?;
        (last.contains(address) == expected).then_some(())
    })
    .await
    .with_context(|| format!("printed:\n{}", program.output()))
}

/// The program calls two servers, and prints how they have shared each round of 100 calls.
async fn calls_of_other_libraries_follow_overrides(interop: &InteropFixture) -> Result<()> {
    let fixture = &interop.fixture;
    let registry = fixture.registry()?;
    let mut registrations = Vec::new();
    for id in ["first", "second"] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("grpc://{}", listener.local_addr()?).parse()?;
        let (_reporter, health) = tonic_health::server::health_reporter();
        let router = tonic::service::Routes::new(health).into_axum_router();
        tokio::spawn(axum::serve(listener, router).into_future());

        let options = RegisterOptions {
            layouts: vec![interop.layout()],
            ..RegisterOptions::default()
        };
        let instance = Instance::new(fixture.service.clone(), id, vec![endpoint]);
        let registration = registry.register_with_copies(instance, options).await?;
        wait_registered(&registration).await?;
        registrations.push(registration);
    }
    let second = registrations[1].instance().endpoints[0].address();

    let none = Override::default();
    let mut steps = vec![
        (
            Override {
                status: Some(Status::Draining),
                ..none
            },
            100,
        ),
        (
            Override {
                enabled: Some(false),
                ..none
            },
            100,
        ),
        (
            Override {
                weight: Some(0),
                ..none
            },
            100,
        ),
    ];
    let mut name = fixture.service.to_string();
    match interop.other_library {
        RegistryLibrary::GoZero => name.push_str(".rpc"),
        RegistryLibrary::Kratos => steps.push((
            Override {
                weight: Some(25),
                ..none
            },
            80,
        )),
        RegistryLibrary::GrpcNaming => {}
    }

    let caller = interop.run(&["call", &name])?;
    for step in steps {
        for (change, expected) in [(none, 50), step] {
            registry
                .set_override(&fixture.service, "first", change)
                .await?;
            let what = format!("the second server gets {expected} calls after {change:?}");
            wait_until(&what, STEP_TIMEOUT, async || {
                let printed = caller.output();
                let calls: BTreeMap<String, u32> =
                    serde_json::from_str(printed.lines().next_back()?).ok()?;
                (calls.get(&second) == Some(&expected)).then_some(())
            })
            .await
            .with_context(|| caller.output())?;
        }
    }
    Ok(())
}
