//! [`Event`]: what happens to the cluster, and which events are possible.

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use super::model::{Host, Model, ORDERS_HOST};

/// Certificates and tokens still work with this error of a clock.
const SMALL_STEP_SECS: i64 = 20;

const CLOCK_STEPS_SECS: [i64; 6] = [
    SMALL_STEP_SECS,
    -SMALL_STEP_SECS,
    7200,
    -7200,
    200 * 86_400,
    -200 * 86_400,
];

/// The action happens while the fault lasts. Both concern `host`, if they concern one machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    pub(super) host: Host,
    pub(super) fault: Option<Fault>,
    pub(super) action: Option<Action>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    MachineDown,
    WrongClock { secs: i64, on_all: bool },
    FullStore,
    FullDisk,
    FailingBucket,
    DamagedFile(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Kill,
    KillAll,
    WipeDisk,
    PutBackDisk,
    AddMachine,
    RemoveMachine,
    LockOut,
    DeleteAccount,
    RevokeSubject,
    RevokeToken,
    RestoreNewBackup,
    RestoreOldBackup,
    RecoverAccounts,
    RecoverDocuments,
    DeleteAllAndUndo,
    DeleteAllAndRecover,
    DeleteRootAndUndo,
    MoveForADrill,
    ReplaceSecrets,
    ReplaceKeys,
}

use Action::*;

const ACTIONS: [Action; 20] = [
    Kill,
    KillAll,
    WipeDisk,
    PutBackDisk,
    AddMachine,
    RemoveMachine,
    LockOut,
    DeleteAccount,
    RevokeSubject,
    RevokeToken,
    RestoreNewBackup,
    RestoreOldBackup,
    RecoverAccounts,
    RecoverDocuments,
    DeleteAllAndUndo,
    DeleteAllAndRecover,
    DeleteRootAndUndo,
    MoveForADrill,
    ReplaceSecrets,
    ReplaceKeys,
];

impl Event {
    pub(super) fn draw(random: &mut StdRng, model: &Model) -> Self {
        let host = *model.hosts.choose(random).expect("one machine stays");
        let fault = random.random_bool(0.55).then(|| Fault::draw(random, model));

        let mut actions = ACTIONS.to_vec();
        actions.retain(|&action| {
            action.is_possible(model, host) && fault.is_none_or(|fault| fault.permits(action))
        });
        let has_action = fault.is_none() || random.random_bool(0.7);
        let action = actions.choose(random).copied().filter(|_| has_action);

        Self {
            host,
            fault,
            action,
        }
    }
}

impl Fault {
    fn draw(random: &mut StdRng, model: &Model) -> Self {
        let secs = *CLOCK_STEPS_SECS.choose(random).expect("not empty");
        let file = ["renewals", "member.key"]
            .choose(random)
            .expect("not empty");

        let mut faults = vec![
            Self::WrongClock { secs, on_all: true },
            Self::WrongClock {
                secs,
                on_all: false,
            },
            Self::FullStore,
            Self::FailingBucket,
            Self::DamagedFile(file),
        ];
        if model.can_lose_a_machine() {
            faults.extend([Self::MachineDown, Self::FullDisk]);
        }
        *faults.choose(random).expect("not empty")
    }

    /// Whether the manual promises that the action works during this fault.
    fn permits(self, action: Action) -> bool {
        let ends_access = matches!(
            action,
            LockOut | DeleteAccount | RevokeSubject | RevokeToken
        );
        let kills = matches!(action, Kill | KillAll);

        match self {
            Self::FailingBucket => true,
            Self::WrongClock { secs, .. } => kills || secs.abs() <= SMALL_STEP_SECS,
            Self::FullStore => ends_access || kills,
            Self::MachineDown | Self::FullDisk => ends_access || action == RemoveMachine,
            Self::DamagedFile(_) => ends_access,
        }
    }
}

impl Action {
    fn is_possible(self, model: &Model, host: Host) -> bool {
        match self {
            WipeDisk | PutBackDisk => model.can_lose_a_machine(),
            AddMachine => model.hosts.len() < 4 && !model.unused_hosts.is_empty(),
            RemoveMachine => host != ORDERS_HOST,
            _ => true,
        }
    }
}
