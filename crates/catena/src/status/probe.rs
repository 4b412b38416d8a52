//! What the probes of an embedded and of a remote store have in common.

use std::time::Duration;

use catena_api::errors;
use catena_client::{Kv, pb, request};
use catena_collector::health::{Contact, MemberState, Quorum};
use tokio::time::{Instant, timeout_at};

/// Makes a linearizable read. If the user may not read, or the member is a learner, `has_leader` decides.
pub(super) async fn read_quorum(kv: &dyn Kv, has_leader: bool, deadline: Instant) -> Quorum {
    match timeout_at(deadline, kv.range(request::get("\0"))).await {
        Ok(Ok(_)) => Quorum::Confirmed,
        Ok(Err(error)) if error.is(errors::USER_EMPTY) || error.is(errors::AUTH_FAILED) => {
            Quorum::Refused(error.to_string())
        }
        Ok(Err(error))
            if has_leader
                && (error.is(errors::PERMISSION_DENIED)
                    || error.is(errors::NOT_SUPPORTED_FOR_LEARNER)) =>
        {
            Quorum::Confirmed
        }
        _ => Quorum::Lost,
    }
}

/// Like [`read_quorum`], and also returns the duration of the read if it has succeeded.
pub(super) async fn time_quorum(
    kv: &dyn Kv,
    has_leader: bool,
    deadline: Instant,
) -> (Quorum, Option<Duration>) {
    let sent = Instant::now();
    let quorum = read_quorum(kv, has_leader, deadline).await;
    let read_time = (quorum == Quorum::Confirmed).then(|| sent.elapsed());
    (quorum, read_time)
}

/// Without an `address`, the member is shown with its peer URL.
pub(super) fn member_state(
    member: &pb::Member,
    address: Option<&str>,
    contact: Contact,
) -> MemberState {
    let name = match member.name.as_str() {
        // A member gets its name when it first starts.
        "" => format!("{:x}", member.id),
        name => name.to_owned(),
    };
    let address = address.or(member.peer_urls.first().map(String::as_str));
    MemberState {
        name: Some(name),
        address: address.unwrap_or_default().to_owned(),
        is_learner: member.is_learner,
        contact,
    }
}
