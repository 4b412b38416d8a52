//! openraft's conformance tests for log and state machine, run on each engine.

use std::sync::Arc;

use catena_runtime::{Runtime, Task};
use catena_store::backend::Engine;
use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
    type_config::TypeConfigExt,
};

use super::open_storage;
use crate::{
    node::NoopObserver,
    replication::CatchUpLimiter,
    storage::{LogStorage, StateMachineHandle},
    types::TokioTypeConfig,
};

struct Builder {
    engine: Engine,
}

/// Keeps the directory and the flush task until a case ends.
struct Guard {
    _flush_task: Task,
    _dir: tempfile::TempDir,
}

impl StoreBuilder<TokioTypeConfig, LogStorage, StateMachineHandle, Guard> for Builder {
    async fn build(
        &self,
    ) -> Result<(Guard, LogStorage, StateMachineHandle), StorageError<TokioTypeConfig>> {
        let runtime = Runtime::system();
        let dir = tempfile::tempdir().unwrap();
        let storage = open_storage(&runtime, dir.path(), self.engine);
        let flushes = storage
            .applier
            .clone()
            .run_engine_flushes(storage.engine_requests);
        let guard = Guard {
            _flush_task: runtime.tasks.spawn("flush", Box::pin(flushes)),
            _dir: dir,
        };

        let catch_up = CatchUpLimiter::new(runtime.clock.clone(), 16 << 20, 256 << 20);
        let log = LogStorage::new(
            runtime,
            storage.wal,
            storage.applier.single_member.clone(),
            storage.applier.history.clone(),
            Arc::new(catch_up),
            Arc::new(NoopObserver),
        );
        Ok((guard, log, StateMachineHandle::new(storage.applier)))
    }
}

fn run(engine: Engine) {
    TokioTypeConfig::run(async move {
        Suite::<TokioTypeConfig, LogStorage, StateMachineHandle, Builder, Guard>::test_all(
            Builder { engine },
        )
        .await
        .unwrap();
    });
}

#[test]
fn memory_passes() {
    run(Engine::Memory);
}

#[test]
fn redb_passes() {
    run(Engine::Redb);
}

#[test]
fn sled_passes() {
    run(Engine::Sled);
}
