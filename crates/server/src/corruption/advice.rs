//! What the operator can do about corruption. Commands are in backquotes.

use std::{sync::Arc, time::Duration};

use catena_api::etcd::etcdserverpb as pb;
use catena_store::{Member, Members};

use crate::server::Server;

/// How often a member checks whether its own alarm CORRUPT is active.
const ALARM_INTERVAL: Duration = Duration::from_millis(500);

pub(super) const UNDECIDED: &str = "no majority agrees, so the corrupt member is unknown: start \
    all members, so that the next check can decide; if all of them run, restore a snapshot";

pub(super) const UNDECIDED_AT_START: &str = "no majority agrees, so the corrupt member is \
    unknown: start the other members first; if that is impossible, start this member without the \
    feature gate InitialCorruptCheck, or restore a snapshot";

/// The alarm CORRUPT of a member.
pub(super) fn alarm_of(member_id: u64) -> pb::AlarmMember {
    let alarm = pb::AlarmType::Corrupt.into();
    pb::AlarmMember { member_id, alarm }
}

/// The advice that a member logs when it finds corrupt members.
pub(super) fn see_logs_of(ids: &[u64], members: &Members) -> String {
    let corrupt = ids.iter().filter_map(|id| members.present.get(id));
    let names = corrupt.map(|member| format!("{} ({:x})", member.name, member.id));
    format!(
        "rebuild {}, unless --auto-heal does so; a member with the alarm CORRUPT logs the command for that",
        names.collect::<Vec<_>>().join(" and ")
    )
}

/// The advice that a corrupt member logs. `command` is the rebuild command without `--endpoints`.
pub(super) fn rebuild(server: &Server, command: Option<&str>) -> String {
    let members = server.reader.members();
    let is_other = |member: &&Member| member.id != server.node.member_id() && !member.is_learner;
    let others: Vec<&Member> = members.present.values().filter(is_other).collect();
    let urls = others.iter().flat_map(|member| &member.client_urls);
    let urls: Vec<&str> = urls.map(String::as_str).collect();
    // A restored member learns the client URLs of the others only when it follows a leader.
    let (endpoints, explanation) = match urls.is_empty() {
        true => ("URLS".to_owned(), ", with the client URLs of the others"),
        false => (urls.join(","), ""),
    };

    let certificates = match urls.iter().any(|url| url.starts_with("https:")) {
        true => "; for TLS, add --cacert, --cert and --key",
        false => "",
    };
    let rights = match server.reader.is_auth_enabled() {
        true => {
            "; the command needs the role root: use the certificate of such a user, or replace \
             --endpoints by CATENA_ENDPOINTS with root:PASSWORD@ before each host"
        }
        false => "",
    };

    match command {
        _ if others.is_empty() => "there is no other member: restore a snapshot".to_owned(),
        Some(command) => format!(
            "run `{command} --endpoints {endpoints}` on this machine{explanation}, then start this \
             member as before{certificates}{rights}"
        ),
        None => "remove this member, add it again, and start it without its data".to_owned(),
    }
}

/// Logs the advice when this member gets the alarm or starts with it, and when the advice changes.
pub(super) async fn log_when_alarmed(server: Arc<Server>, command: Option<String>) {
    let own = alarm_of(server.node.member_id());
    let mut logged = None;
    loop {
        let is_alarmed = server.reader.alarms().contains(&own);
        let next = is_alarmed.then(|| rebuild(&server, command.as_deref()));
        if is_alarmed && next != logged {
            tracing::error!(
                error = "the data of this member differs from that of the others",
                next,
                "this member has the alarm CORRUPT"
            );
        }
        logged = next;
        server.runtime.clock.sleep(ALARM_INTERVAL).await;
    }
}
