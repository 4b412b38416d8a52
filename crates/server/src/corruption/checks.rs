//! The initial check, the periodic check and the check of compactions. The messages at their start
//! and end are those of etcd.

use std::{sync::Arc, time::Duration};

use catena_api::etcd::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use catena_raft::{Remedy, StartError};
use catena_runtime::Task;
use catena_store::Request;

use super::{
    advice::{self, alarm_of},
    fingerprint::{self, Fingerprints, Question},
    verdict::Verdict,
};
use crate::{RecoveryConfig, server::Server};

/// How long the leader waits for a hash. A member reads its whole history for it, which can be many
/// gigabytes.
pub(super) const HASH_TIMEOUT: Duration = Duration::from_secs(120);

/// The member id of an alarm whose corrupt member is unknown, as in etcd.
const UNKNOWN_MEMBER: u64 = 0;

/// Starts the checks that `config` turns on.
pub(crate) fn spawn(server: &Arc<Server>, config: &RecoveryConfig) -> Vec<Task> {
    let advise = advice::log_when_alarmed(server.clone(), config.rebuild_command.clone());
    let mut tasks = vec![server.spawn("corruption-advice", advise)];
    if let Some(interval) = config.periodic_check {
        tracing::info!(?interval, "enabled corruption checking");
        let check = check_periodically(server.clone(), interval);
        tasks.push(server.spawn("corruption-check", check));
    }

    if config.self_check {
        tasks.push(server.spawn("self-check", super::self_check::run(server.clone())));
    }
    if let Some(interval) = config.compaction_check {
        let check = check_compactions(server.clone(), interval);
        tasks.push(server.spawn("compaction-check", check));
    }
    tasks
}

/// Fails if the data of this member differs from that of another, unless a majority agrees with
/// this member.
pub(crate) async fn initial_check(
    server: &Server,
    config: &RecoveryConfig,
) -> Result<(), StartError> {
    let question = config
        .initial_check
        .then(|| Question::current(&server.reader));
    let Some(question) = question.flatten() else {
        return Ok(());
    };

    let own = server.node.member_id();
    let local_member_id = format!("{own:x}");
    tracing::info!(local_member_id, "starting initial corruption check");

    let answers = fingerprint::collect(server, question, server.config.request_timeout()).await;
    let next = match judge(server, question, &answers) {
        Verdict::Corrupt(ids) if ids.contains(&own) => {
            advice::rebuild(server, config.rebuild_command.as_deref())
        }
        Verdict::Undecided => advice::UNDECIDED_AT_START.to_owned(),
        Verdict::Consistent | Verdict::Corrupt(_) => {
            tracing::info!(
                local_member_id,
                "initial corruption checking passed; no corruption"
            );
            return Ok(());
        }
    };

    Err(StartError::DataDir {
        path: server.config.data_dir.clone(),
        what: format!("{local_member_id} found data inconsistency with peers: {next}"),
        remedy: Remedy::SEE_MESSAGE,
    })
}

/// Sleeps for `interval`, and repeats until this member is the leader after a sleep.
async fn next_turn(server: &Server, interval: Duration) {
    loop {
        server.runtime.clock.sleep(interval).await;
        if server.leadership().led_term().is_some() {
            return;
        }
    }
}

async fn check_periodically(server: Arc<Server>, interval: Duration) {
    loop {
        next_turn(&server, interval).await;
        if let Some(question) = Question::current(&server.reader) {
            let members = check(&server, question).await;
            tracing::info!(members, "finished peer corruption check");
        }
    }
}

/// Checks compactions from newest to oldest, and stops at the first for which all members have
/// answered. Newer compactions are checked again in the next round.
async fn check_compactions(server: Arc<Server>, interval: Duration) {
    let mut checked_revision = -1;
    loop {
        next_turn(&server, interval).await;
        let mut hashes = 0;
        for hash in server.reader.compaction_hashes() {
            if hash.hash_revision <= checked_revision {
                break;
            }
            hashes += 1;
            let question = Question {
                revision: hash.hash_revision,
                compact_revision: hash.compact_revision,
                index: None,
            };
            if check(&server, question).await == server.reader.members().present.len() {
                checked_revision = hash.hash_revision;
            }
        }
        tracing::info!(hashes, "finished compaction hash check");
    }
}

/// Compares the members, and raises the alarms. Returns the number of members that have answered,
/// or 0 if an alarm could not be raised.
async fn check(server: &Server, question: Question) -> usize {
    let answers = fingerprint::collect(server, question, HASH_TIMEOUT).await;
    let members = server.reader.members();
    let corrupt = match judge(server, question, &answers) {
        Verdict::Consistent => return answers.len(),
        Verdict::Corrupt(ids) => ids,
        Verdict::Undecided => vec![UNKNOWN_MEMBER],
    };
    let is_known = !corrupt.contains(&UNKNOWN_MEMBER);

    // No alarm with id 0 is needed if a member that answered already has an alarm.
    let alarms = server.reader.alarms();
    if !is_known && answers.keys().any(|id| alarms.contains(&alarm_of(*id))) {
        return answers.len();
    }

    for id in corrupt {
        if !set_alarm(server, id, true).await {
            return 0;
        }
    }

    if is_known && answers.len() == members.present.len() {
        set_alarm(server, UNKNOWN_MEMBER, false).await;
    }
    answers.len()
}

/// Returns the verdict, and logs the answers if they differ. Members that were removed during the
/// check do not count, so that the alarm of a rebuilt member does not return.
pub(super) fn judge(server: &Server, question: Question, answers: &Fingerprints) -> Verdict {
    let members = server.reader.members();
    let mut answers = answers.clone();
    answers.retain(|id, _| members.present.contains_key(id));

    let verdict = Verdict::of(&answers, &members);
    let next = match &verdict {
        Verdict::Consistent => return verdict,
        Verdict::Corrupt(ids) => advice::see_logs_of(ids, &members),
        Verdict::Undecided => advice::UNDECIDED.to_owned(),
    };

    tracing::error!(
        revision = question.revision,
        compact_revision = question.compact_revision,
        hashes = format!("{answers:x?}"),
        next,
        "found different hash values on the members"
    );
    verdict
}

/// Raises or clears the alarm CORRUPT of a member. Returns whether that has succeeded.
async fn set_alarm(server: &Server, id: u64, is_active: bool) -> bool {
    let alarm = alarm_of(id);
    if server.reader.alarms().contains(&alarm) == is_active {
        return true;
    }

    let action = match is_active {
        true => AlarmAction::Activate,
        false => AlarmAction::Deactivate,
    };
    let request = Request::Alarm(pb::AlarmRequest {
        action: action.into(),
        member_id: id,
        alarm: alarm.alarm,
    });

    let proposed = server.propose(request).await;
    if let Err(error) = &proposed {
        tracing::warn!(
            error = error.message(),
            "failed to change the alarm CORRUPT"
        );
    }
    proposed.is_ok()
}
