//! [`Instance`]: a service on a thread and a runtime of its own, in place of a process.

use std::{
    collections::BTreeMap,
    env,
    sync::{Arc, LazyLock, mpsc},
    thread::{self, JoinHandle},
};

use catena_app::{
    App, Settings, StartError,
    module::{self, Host, Module, Source, Values},
};
use catena_queue::Options;
use catena_services::{
    InventoryModule, NotificationModule, OrderModule, PaymentModule, chain::SYSTEM,
};
use catena_telemetry::log::{self, LevelControl, LogConfig, Output};
use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
};
use tokio_util::sync::CancellationToken;

use crate::{faults::Faults, queue::FaultyQueue};

static MODULES: [&dyn Module; 4] = [
    &OrderModule,
    &InventoryModule,
    &PaymentModule,
    &NotificationModule,
];

static LOG: LazyLock<LevelControl> = LazyLock::new(|| {
    let file = env::var_os("CATENA_CRASH_LOG");
    let config = LogConfig {
        outputs: vec![file.map_or(Output::Discard, |file| Output::File(file.into()))],
        ..LogConfig::default()
    };
    log::init(&config).unwrap()
});

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Service {
    Order,
    Inventory,
    Payment,
    Notification,
}

impl Service {
    pub(crate) const ALL: [Self; 4] = [
        Self::Order,
        Self::Inventory,
        Self::Payment,
        Self::Notification,
    ];

    pub(crate) fn module(self) -> &'static dyn Module {
        MODULES[self as usize]
    }
}

/// Values of settings, by their names in a file.
pub(crate) type Flags = BTreeMap<String, String>;

/// Dropping an instance is a crash: its tasks end where they wait, and nothing is shut down. So
/// its leases, partitions and registration remain until they expire.
pub(crate) struct Instance {
    runtime: Handle,
    killed: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl Instance {
    pub(crate) async fn start(
        service: Service,
        flags: Flags,
        faults: Arc<Faults>,
    ) -> Result<Self, String> {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let (handle, killed) = (runtime.handle().clone(), CancellationToken::new());
        let ((report, started), kill) = (oneshot::channel(), killed.clone());
        let thread = thread::spawn(move || {
            runtime.block_on(kill.run_until_cancelled(async {
                let host = host(service, &flags, faults).await;
                let result = host.as_ref().map(drop).map_err(ToString::to_string);
                let _test_has_ended = report.send(result);
                std::future::pending::<()>().await;
            }));
            runtime.shutdown_background();
        });

        let instance = Self {
            runtime: handle,
            killed,
            thread: Some(thread),
        };
        started.await.unwrap().map(|()| instance)
    }

    /// Stops all tasks until the result is dropped, as `SIGSTOP` does.
    pub(crate) async fn freeze(&self) -> mpsc::SyncSender<()> {
        let ((report, frozen), (thaw, thawed)) = (oneshot::channel(), mpsc::sync_channel(0));
        self.runtime.spawn(async move {
            let _test_has_ended = report.send(());
            let _sender_is_dropped = thawed.recv();
        });
        frozen.await.unwrap();
        thaw
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.killed.cancel();
        let _panic_was_printed = self.thread.take().map(JoinHandle::join);
    }
}

async fn host(service: Service, flags: &Flags, faults: Arc<Faults>) -> Result<Host, StartError> {
    let (log, settings) = (LOG.clone(), Settings::new("catena").with_queue());
    let mut values = Values::default();
    settings.declare_process(&mut values);
    for module in MODULES {
        module::declare(module, &mut values);
    }

    for (name, text) in flags {
        assert!(values.get(name).is_some(), "{name} is not a setting");
        values.set(name, text, Source::Flag, name);
    }

    let app = App::new(settings.with_values(&values)?)?;
    let duration = |name| catena_text::duration(values.text(name)).unwrap();
    let mut options = Options::default();
    options.lease_time = duration("queue.lease-time");
    options.retention = Some(duration("queue.retention"));
    options.max_bytes = values.text("queue.max-bytes").parse().unwrap();

    let queue = catena_queue::connect(values.text("queue.url"), &options).await;
    let queue = queue.map_err(StartError::Setting)?;
    app.use_queue(Arc::new(FaultyQueue { queue, faults }), SYSTEM)
        .await?;

    let host = Host::new(app, values, &MODULES, log, |_| Vec::new());
    host.start(service.module()).await?;
    Ok(host)
}
