//! The probe of a store with a member in this process. It asks the other members on their peer ports.

use std::time::Duration;

use catena_collector::health::{Answer, Contact, StoreState};
use catena_server::Member;
use catena_util::task::join_all;
use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::{Instant, timeout_at};

use super::probe::{member_state, time_quorum};

/// Returns a function that asks all members within `limit`.
pub(crate) fn probe(
    member: &Member,
    limit: Duration,
) -> impl Fn() -> BoxFuture<'static, StoreState> + Send + use<> {
    let (kv, status, gauges) = (member.kv(), member.status_reader(), member.gauge_reader());
    move || {
        let (kv, deadline) = (kv.clone(), Instant::now() + limit);
        let (own, members) = status().unwrap_or_default();
        // A negative quota is no limit, but its gauge shows the default.
        let (has_quota, has_leader) = (own.db_size_quota > 0, own.leader != 0);
        let asked = Vec::from_iter(members.into_iter().map(|member| {
            let text = timeout_at(deadline, gauges(member.id, limit));
            async move {
                let contact = match text.await {
                    Ok(Ok(text)) => {
                        let answer = Answer::from_metrics(&text);
                        let quota = answer.quota.filter(|_| has_quota);
                        Contact::Answers(Answer { quota, ..answer })
                    }
                    Ok(Err(error)) => Contact::Fails(error.to_string()),
                    Err(_elapsed) => Contact::Fails("no answer in time".to_owned()),
                };
                member_state(&member, None, contact)
            }
        }));

        let state = async move {
            let quorum = time_quorum(&*kv, has_leader, deadline);
            let ((quorum, read_time), members) = tokio::join!(quorum, join_all(asked));
            StoreState {
                quorum,
                read_time: read_time.unwrap_or_default(),
                members,
                ..StoreState::default()
            }
        };
        state.boxed()
    }
}
