//! The check of a member that can heal. It raises no alarm, which would stop the writes of all
//! members; a member in the minority stops itself.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_raft::{CUSTOM_METHOD_MIN, Handler};
use catena_runtime::{BoxFuture, NetError};
use tokio::sync::Notify;

use super::{
    checks::{HASH_TIMEOUT, judge},
    fingerprint::{self, Question},
    verdict::Verdict,
};
use crate::server::{Server, StartStage};

/// Peer method that makes a member check itself now. The request and the response are empty.
const CHECK_NOW: u32 = CUSTOM_METHOD_MIN + 11;

/// The time from the start to the first check.
const FIRST_PAUSE: Duration = Duration::from_secs(10);

/// The pause after a check is this many times its duration, which bounds the load of a large store.
const PAUSE_FACTOR: u32 = 1000;
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(6 * 60 * 60);

#[derive(Default)]
struct CheckRequests(Notify);

impl Handler for CheckRequests {
    fn call(&self, _from: u64, _body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        self.0.notify_one();
        Box::pin(async { Ok(Bytes::new()) })
    }
}

pub(super) async fn run(server: Arc<Server>) {
    let requests = Arc::new(CheckRequests::default());
    server.node.register_handler(CHECK_NOW, requests.clone());
    server.reached(StartStage::Ready).await;

    let clock = &server.runtime.clock;
    let mut pause = FIRST_PAUSE;
    let mut previous = Verdict::Consistent;
    loop {
        server.with_timeout(pause, requests.0.notified()).await;
        let began = clock.now();
        let verdict = check(&server).await;
        let took = clock.now().saturating_sub(began);

        // An operator must act if no majority agrees, or if a corrupt member has not stopped.
        let (needs_operator, factor) = match verdict {
            Verdict::Consistent => (false, PAUSE_FACTOR),
            Verdict::Corrupt(_) => (verdict == previous, 1),
            Verdict::Undecided => (true, 1),
        };
        server.metrics.hashes_differ.set(needs_operator.into());
        pause = (took * factor).clamp(PAUSE_MIN, PAUSE_MAX);
        previous = verdict;
    }
}

async fn check(server: &Server) -> Verdict {
    let node = &server.node;
    let Some(question) = Question::current(&server.reader).filter(|_| !node.is_single_member())
    else {
        return Verdict::Consistent;
    };

    let answers = fingerprint::collect(server, question, HASH_TIMEOUT).await;
    let verdict = judge(server, question, &answers);
    if let Verdict::Corrupt(ids) = &verdict {
        if ids.contains(&node.member_id()) {
            node.stop_as_diverged("the keys of this member differ from those of the majority")
                .await;
        } else {
            for id in ids {
                let request =
                    node.call_member(*id, CHECK_NOW, Bytes::new(), server.config.election);
                let _repeated_by_the_next_check = request.await;
            }
        }
    }
    verdict
}
