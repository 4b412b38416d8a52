//! Checks reads, operations that changed nothing, and errors.

use std::collections::{BTreeMap, HashMap};

use catena_api::errors;

use super::{Guarantee, Violation, context::Context};
use crate::{
    history::{Args, Compact, History, Operation, ProcessEvent, Reply, Response},
    validate::model::{self, Mismatch},
};

/// Checks every operation that changed nothing.
pub(super) fn check(context: &mut Context<'_>) {
    let mut found = Vec::new();
    for operation in context.history.operations() {
        let ns = operation.return_ns.unwrap_or(operation.call_ns);
        let violation = |(guarantee, what): (Guarantee, String)| {
            Violation::new(guarantee, ns, what).op(operation.id)
        };
        if let (Some(answer), Some(revision)) = (operation.response(), operation.effect_revision())
        {
            found.extend(compacted(context, operation, revision).map(violation));
            if !answer.reply.has_changes() && !matches!(operation.args, Args::LeaseRevoke(_)) {
                let what = content(context, operation, answer, revision);
                found.extend(what.map(|what| violation(what).revision(revision)));
            }
        }
        found.extend(error(context, operation).map(violation));
    }
    found.extend(backwards(context.history));
    context.violations.extend(found);
}

/// Checks that a response shows the state at its revision, and that this revision is recent enough.
fn content(
    context: &Context<'_>,
    operation: &Operation,
    answer: &Response,
    revision: i64,
) -> Option<(Guarantee, String)> {
    if revision > context.log.last() {
        let what = format!("shows revision {revision}, which no witness received");
        return Some((Guarantee::K1, what));
    }

    let floor = context.floor.before(operation.call_ns);
    if revision < floor && !operation.args.is_serializable() {
        let what = format!("answered from revision {revision} when {floor} had been seen");
        return Some((Guarantee::K2, what));
    }

    match &operation.args {
        Args::Get(_) | Args::Put(_) | Args::Delete(_) | Args::Txn(_) => {}
        _ => return None,
    }

    let state = context.log.at(revision);
    match model::run(&state, revision + 1, &operation.args, Some(&answer.reply)) {
        Err(Mismatch { guarantee, what }) => Some((guarantee, what)),
        Ok(changes) if !changes.is_empty() => {
            Some((Guarantee::K2, "should have changed something".to_owned()))
        }
        Ok(_) => None,
    }
}

/// Checks that no data older than a completed compaction was returned.
fn compacted(
    context: &Context<'_>,
    operation: &Operation,
    revision: i64,
) -> Option<(Guarantee, String)> {
    let certain = context.compactions.certain(operation.call_ns);
    match operation.args {
        Args::Compact(Compact {
            revision: asked, ..
        }) if asked > revision => {
            let what = format!("compacted {asked}, which is in the future of {revision}");
            Some((Guarantee::K7, what))
        }
        Args::Compact(Compact {
            revision: asked, ..
        }) if asked > 0 && asked <= certain => {
            let what = format!("compacted {asked} again, below {certain}");
            Some((Guarantee::K7, what))
        }
        // A member that lags behind may not know of the compaction yet.
        ref args if args.is_serializable() => None,
        ref args => asked_revisions(args, operation.response().map(|answer| &answer.reply))
            .into_iter()
            .find(|asked| *asked < certain)
            .map(|asked| {
                let what = format!("read at {asked}, after a compaction at {certain}");
                (Guarantee::K7, what)
            }),
    }
}

/// The old revisions that an operation reads. For a transaction with a response, only those of the
/// branch that ran.
fn asked_revisions(args: &Args, reply: Option<&Reply>) -> Vec<i64> {
    match (args, reply) {
        (Args::Get(get), _) if get.revision > 0 => vec![get.revision],
        (Args::Txn(txn), Some(Reply::Txn(reply))) => {
            let branch = txn.branch(reply.succeeded).iter().zip(&reply.responses);
            branch
                .flat_map(|(op, reply)| asked_revisions(op, Some(reply)))
                .collect()
        }
        (Args::Txn(txn), _) => txn.ops().flat_map(|op| asked_revisions(op, None)).collect(),
        _ => Vec::new(),
    }
}

/// Checks that an error about a compacted or future revision is correct.
fn error(context: &Context<'_>, operation: &Operation) -> Option<(Guarantee, String)> {
    let failure = operation.failure()?;
    let compaction = matches!(operation.args, Args::Compact(_));
    let asked = match &operation.args {
        Args::Compact(compact) => vec![compact.revision],
        args => asked_revisions(args, None),
    };
    let (lowest, highest) = (asked.iter().min()?, asked.iter().max()?);
    if failure.text == errors::COMPACTED.text {
        let end = operation.return_ns?;
        let possible = context
            .compactions
            .possible_without(end, Some(operation.id));
        let holds = *lowest < possible || (compaction && *lowest <= possible);
        return (!holds).then(|| {
            let what = format!("{lowest} is said to be compacted, at most {possible} can be");
            (Guarantee::K7, what)
        });
    }

    if failure.text == errors::FUTURE_REVISION.text && !operation.args.is_serializable() {
        let floor = context.floor.before(operation.call_ns);
        return (*highest <= floor).then(|| {
            let what = format!("{highest} is said to be in the future, {floor} had been seen");
            (Guarantee::K7, what)
        });
    }
    None
}

/// Finds serializable reads that show an older state than the same process had returned before.
fn backwards(history: &History) -> Vec<Violation> {
    let starts = starts(history);
    let mut by_member: BTreeMap<u64, Vec<&Operation>> = BTreeMap::new();
    for operation in history.operations() {
        let member = operation.response().and_then(|answer| answer.header.member);
        if let Some(member) = member {
            by_member.entry(member).or_default().push(operation);
        }
    }

    let mut found = Vec::new();
    for (member, operations) in by_member {
        if let Some(starts) = starts.get(&member) {
            found.extend(backwards_of(starts, operations));
        }
    }
    found
}

/// The start times of each member's processes, for members that are known.
fn starts(history: &History) -> HashMap<u64, Vec<u64>> {
    let members = history.meta().map_or(&[][..], |meta| &meta.members);
    let mut starts: HashMap<u64, Vec<u64>> = members
        .iter()
        .map(|member| (member.id, Vec::new()))
        .collect();
    for process in history
        .processes()
        .filter(|process| process.event == ProcessEvent::Start)
    {
        let named = members.iter().find(|member| member.name == process.name);
        if let Some(member) = process.member.or(named.map(|member| member.id)) {
            starts.entry(member).or_default().push(process.ns);
        }
    }

    starts
        .values_mut()
        .for_each(|starts| starts.sort_unstable());
    starts
}

fn backwards_of(starts: &[u64], mut operations: Vec<&Operation>) -> Vec<Violation> {
    // The process that answered; `None` if the member was restarted during the operation.
    let process = |operation: &Operation| {
        let begun = |ns: u64| starts.partition_point(|start| *start <= ns);
        let (one, other) = (begun(operation.call_ns), begun(operation.return_ns?));
        (one == other).then_some(one)
    };

    let revision = |operation: &Operation| {
        operation
            .response()
            .and_then(|answer| answer.header.revision)
    };

    let mut answered = operations.clone();
    answered.sort_by_key(|operation| operation.return_ns);
    operations.sort_by_key(|operation| operation.call_ns);

    let mut answered = answered.into_iter().peekable();
    let mut highest: HashMap<usize, (i64, u64)> = HashMap::new();
    let mut found = Vec::new();
    for operation in operations {
        let earlier = |other: &&Operation| other.return_ns < Some(operation.call_ns);
        while let Some(other) = answered.next_if(earlier) {
            if let (Some(process), Some(revision)) = (process(other), revision(other)) {
                let highest = highest.entry(process).or_default();
                *highest = (*highest).max((revision, other.id));
            }
        }

        if operation.args.is_serializable()
            && let (Some(process), Some(revision)) = (process(operation), revision(operation))
            && let Some((highest, id)) = highest
                .get(&process)
                .filter(|(highest, _)| *highest > revision)
        {
            let what = format!("shows revision {revision}, the same process had shown {highest}");
            let violation = Violation::new(Guarantee::K6, operation.call_ns, what);
            found.push(violation.op(*id).op(operation.id));
        }
    }
    found
}
