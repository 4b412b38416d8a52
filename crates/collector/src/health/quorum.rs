//! The check `quorum`: whether writes commit, and how many further members may stop.
//!
//! A failed read proves only that this machine reaches no quorum. So the check claims that the
//! quorum is lost only if the silent members cannot form one among themselves.

use std::time::Duration;

use super::{Answer, Check, MemberState, Quorum, State, StoreState};
use crate::alerts::{AlertKind, STORE};

/// A store is slow if no member serves a read within this time.
const SLOW_READ: Duration = Duration::from_secs(1);

const FIND_DELAY: &str = "check the load, the disks and the network of the members; their logs \
    name slow requests";
const START_STORE: &str = "start the store, or check the network of this machine; or correct \
    --endpoints, and for TLS --cacert, --cert and --key";
const ASK_ELSEWHERE: &str = "run `catena status` on the other machines. If the store works there, \
    repair this machine or its network; otherwise start their members (docs/store/recovery.md)";
const REPAIR_MEMBERS: &str = "a majority of the members must run, reach each other and write to \
    their disks: repair the members that fail, and check that their network passes large packets \
    (docs/store/recovery.md)";
const END_SPLIT: &str = "correct --endpoints; if both belong to this store, stop the side that \
    was forced or put back, keep its files, and add its members to the other side \
    (docs/store/rollbacks.md)";
const LOG_IN: &str = "the store requires a valid login: write the endpoints as \
    https://USER:PASSWORD@HOST:PORT in CATENA_ENDPOINTS";

impl StoreState {
    /// Whether a read has succeeded, or a member has a leader. A leader without a quorum steps down
    /// within seconds, and its followers then forget it.
    pub(super) fn has_quorum(&self) -> bool {
        let followers = self.voters().filter_map(MemberState::answer);
        let followers = followers
            .filter(|answer| answer.has_leader == Some(true) && !answer.progress.is_sync_hanging())
            .count();
        let is_cut_off =
            |answer: &Answer| answer.has_leader == Some(false) || answer.progress.fault().is_some();
        // Without a member that is cut off, nothing but a lost quorum explains the failed read.
        let works_elsewhere = followers > 0
            && followers + self.silent_voters() >= self.majority()
            && self.answers().any(is_cut_off);
        self.quorum == Quorum::Confirmed || (self.quorum == Quorum::Lost && works_elsewhere)
    }

    pub(super) fn check_quorum(&self) -> Check {
        let check = |detail: String| Check::of_alert(AlertKind::Quorum, (STORE, ""), detail);
        let count = self.count_answers();
        if let Some([one, other]) = &self.split {
            return check(format!("{one} and {other} serve two different clusters"))
                .with(State::Failure, END_SPLIT);
        }

        match &self.quorum {
            Quorum::Unknown => check("the members have not been asked yet".to_owned())
                .with(State::Unknown, "try again in a few seconds"),
            Quorum::Refused(error) => {
                check(format!("the store refuses a read: {error}")).with(State::Unknown, LOG_IN)
            }
            _ if self.are_writes_stalled() => {
                check(format!("writes do not commit; {count}")).with(State::Failure, REPAIR_MEMBERS)
            }
            Quorum::Confirmed if self.read_time >= SLOW_READ => check(format!(
                "the store is slow: a linearizable read took {:.1} s; {count}{}",
                self.read_time.as_secs_f64(),
                self.reserve()
            ))
            .with(State::Warning, FIND_DELAY),
            Quorum::Confirmed => check(format!(
                "the store serves linearizable reads; {count}{}",
                self.reserve()
            )),
            Quorum::Lost if self.has_quorum() => check(format!(
                "this machine is cut off from the leader, or its member fails; {count}"
            ))
            .with(State::Warning, ASK_ELSEWHERE),
            Quorum::Lost if self.is_led() => check(format!(
                "the store is too slow: it has a leader, but a read has timed out; {count}"
            ))
            .with(State::Failure, FIND_DELAY),
            Quorum::Lost if self.answers().next().is_none() => {
                check("no member of the store answers".to_owned()).with(State::Failure, START_STORE)
            }
            Quorum::Lost if self.silent_voters() >= self.majority() || !self.are_listed() => check(
                format!("this machine is cut off, or a majority is down; {count}"),
            )
            .with(State::Failure, ASK_ELSEWHERE),
            Quorum::Lost => {
                check(format!("no quorum; {count}")).with(State::Failure, REPAIR_MEMBERS)
            }
        }
    }

    /// Says whether another member may be stopped, as the end of a detail.
    pub(super) fn reserve(&self) -> String {
        if !self.are_listed() || !self.has_quorum() {
            return String::new();
        }

        let works = |answer: &&Answer| {
            answer.has_leader != Some(false)
                && !answer.is_corrupt
                && answer.progress.fault().is_none()
                && !answer.progress.is_far_behind()
        };

        let working = self
            .voters()
            .filter_map(MemberState::answer)
            .filter(works)
            .count();
        match working.saturating_sub(self.majority()) {
            0 => "; no healthy member may be stopped".to_owned(),
            1 => "; one healthy member may be stopped".to_owned(),
            spare => format!("; {spare} healthy members may be stopped"),
        }
    }

    /// Whether a leader answers, and a majority has a leader.
    fn is_led(&self) -> bool {
        let answers = self.voters().filter_map(MemberState::answer);
        let led = answers.filter(|answer| answer.has_leader == Some(true));
        led.count() >= self.majority() && self.answers().any(|answer| answer.is_leader)
    }

    fn are_writes_stalled(&self) -> bool {
        let hanging = self
            .voters()
            .filter_map(MemberState::answer)
            .filter(|answer| answer.progress.is_sync_hanging())
            .count();
        let lacks_disks =
            self.are_listed() && hanging > 0 && self.voters().count() - hanging < self.majority();
        // A deposed leader may not know of its successor yet.
        let mut leaders = self.answers().filter(|answer| answer.is_leader).peekable();
        lacks_disks
            || (leaders.peek().is_some() && leaders.all(|leader| leader.progress.is_stalled()))
    }

    fn count_answers(&self) -> String {
        let silent = self
            .members
            .iter()
            .filter(|member| member.answer().is_none());
        let silent = Vec::from_iter(silent.map(MemberState::title));

        let all = self.members.len();
        let noun = if self.are_listed() {
            "members"
        } else {
            "endpoints"
        };
        let mut count = format!("{} of {all} {noun} answer", all - silent.len());
        if !silent.is_empty() {
            count += &format!(" (not {})", silent.join(", "));
        }
        count
    }

    fn are_listed(&self) -> bool {
        self.members.iter().all(|member| member.name.is_some())
    }

    fn voters(&self) -> impl Iterator<Item = &MemberState> {
        self.members.iter().filter(|member| !member.is_learner)
    }

    fn silent_voters(&self) -> usize {
        self.voters()
            .filter(|voter| voter.answer().is_none())
            .count()
    }

    fn majority(&self) -> usize {
        self.voters().count() / 2 + 1
    }
}
