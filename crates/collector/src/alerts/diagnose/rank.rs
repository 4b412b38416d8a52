//! Ranks the nodes of a call graph as causes of a violated objective.
//!
//! The method follows the harm from the violated node down the graph:
//!
//! 1. **Harm** is the extra waiting time, or the extra failures, of all operations of a node in a
//!    period. A call passes its harm on to its caller, so the harm of two nodes is comparable. A
//!    rarely called node cannot explain much, however slow it is.
//! 2. Only harm above the 95th percentile of the normal periods is **anomalous**.
//! 3. The violated node starts with all the blame. Each node passes on the share of its harm that
//!    the anomalous harm of its callees explains in the same periods, and keeps the rest.
//! 4. The score is the blame that a node keeps, times the anomalous share of its harm. A caller has
//!    at least half the score of a callee that explains it, because it may misuse that callee.
//!
//! For example, a gateway waits 10 s more than usual, its callee `order` 9 s, and the database of
//! `order` 8 s. The database scores 0.8, `order` 0.4, and the gateway 0.2.

/// The quantile of the normal periods above which a value is anomalous.
const NORMAL_QUANTILE: f64 = 0.95;

/// The blame that reaches a callee that explains nothing, because a node can hide its callees' harm.
const LEAK: f64 = 0.02;

/// The weight of indirect evidence: a callee's score, or an anomaly in another measure.
const INDIRECT: f64 = 0.5;

/// The operations of a node in one period. A value is `None` if it was not measured.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sample {
    /// The number of operations.
    pub count: f64,
    /// Their mean latency, in the same unit for all nodes.
    pub latency: Option<f64>,
    /// The share that has failed, from 0 to 1.
    pub errors: Option<f64>,
    /// The use of a resource, such as CPU.
    pub saturation: Option<f64>,
}

/// A node of the call graph. All nodes have the same periods, the oldest first.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// The indexes of the nodes that it calls.
    pub callees: Vec<usize>,
    /// The periods before the fault.
    pub normal: Vec<Sample>,
    /// The periods of the fault.
    pub recent: Vec<Sample>,
    /// Whether it has stopped. It then explains all harm of its callers, and keeps the blame.
    pub is_down: bool,
    /// What it stands for.
    pub role: Role,
}

/// What a [`Node`] stands for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// All operations of a server, whoever calls it.
    #[default]
    Server,
    /// The calls of one caller. They show whether harm really goes round a cycle, as when services call
    /// each other through the gateway. So the edge that closes the cycle explains harm, and passes on no blame.
    Call,
    /// Operations that fail because of its callees, however little harm these have.
    Consequence,
}

/// What a [`Sample`] measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// [`Sample::latency`].
    Latency,
    /// [`Sample::errors`].
    Errors,
    /// [`Sample::saturation`].
    Saturation,
}

/// The likely causes of an anomaly of `target`, as indexes with scores up to 1, the most likely
/// first. Only the target, and anomalous nodes that it reaches, are listed.
pub fn rank(nodes: &[Node], target: usize, measure: Measure) -> Vec<(usize, f64)> {
    let order = callers_first(nodes, target);
    let harms = |measure| Harms::of(nodes, &order, measure);
    let [latency, errors, saturation] =
        [Measure::Latency, Measure::Errors, Measure::Saturation].map(harms);
    let direct = match measure {
        Measure::Latency => &latency,
        Measure::Errors => &errors,
        Measure::Saturation => &saturation,
    };

    let (mut blame, mut scores) = (vec![0.0; nodes.len()], vec![0.0; nodes.len()]);
    let mut links = Vec::new();
    for Visit {
        at,
        callees,
        closing,
    } in &order
    {
        let at = *at;
        let share = |&callee: &usize| match nodes[callee].is_down {
            true => 1.0,
            // The figures of these callees are from before the node stopped.
            false if nodes[at].is_down => 0.0,
            false if nodes[at].role == Role::Consequence => 1.0,
            // A slow callee also causes failures, by timeouts.
            false => (direct.explained(at, callee))
                .max(latency.explained(at, callee) * latency.0[at].severity),
        };

        let shares: Vec<f64> = callees.iter().map(share).collect();
        let sum = shares.iter().sum::<f64>() + closing.iter().map(share).sum::<f64>();
        let own = if at == target { 1.0 } else { blame[at] };
        for (&callee, share) in callees.iter().zip(shares) {
            let share = share / sum.max(1.0);
            blame[callee] = f64::min(blame[callee] + own * share.max(LEAK), 1.0);
            links.push((at, callee, share));
        }

        let others = [&latency, &errors, &saturation].map(|it| it.0[at].strength());
        let strength = (direct.0[at].strength())
            .max(INDIRECT * others.into_iter().fold(0.0, f64::max))
            .max(f64::from(nodes[at].is_down));
        scores[at] = own * (1.0 - sum).max(LEAK) * strength;
    }

    for (caller, callee, share) in links.into_iter().rev() {
        scores[caller] = f64::max(scores[caller], INDIRECT * share * scores[callee]);
    }

    let scores = scores.into_iter().enumerate();
    let mut ranked: Vec<_> = scores.filter(|it| it.1 > 0.0 || it.0 == target).collect();
    ranked.sort_by(|a, b| b.1.total_cmp(&a.1));
    ranked
}

/// A node that the target reaches.
struct Visit {
    at: usize,
    /// Its callees, without those that close a cycle.
    callees: Vec<usize>,
    /// The callees that close a cycle of [`Role::Call`].
    closing: Vec<usize>,
}

/// The nodes that `target` reaches, each before its callees.
fn callers_first(nodes: &[Node], target: usize) -> Vec<Visit> {
    let (mut is_seen, mut is_done) = (vec![false; nodes.len()], vec![false; nodes.len()]);
    let (mut order, mut stack) = (Vec::new(), Vec::new());
    stack.extend((target < nodes.len()).then_some((target, 0)));

    while let Some((at, next)) = stack.pop() {
        is_seen[at] = true;
        if let Some(&callee) = nodes[at].callees.get(next) {
            stack.push((at, next + 1));
            stack.extend((is_seen.get(callee) == Some(&false)).then_some((callee, 0)));
        } else {
            let callees = nodes[at].callees.iter().copied();
            let known = callees.filter(|&callee| callee < nodes.len());
            let (callees, mut closing): (Vec<_>, Vec<_>) =
                known.partition(|&callee| is_done[callee]);
            closing.retain(|&callee| {
                [at, callee]
                    .iter()
                    .any(|it| nodes[*it].role != Role::Server)
            });

            order.push(Visit {
                at,
                callees,
                closing,
            });
            is_done[at] = true;
        }
    }
    order.reverse();
    order
}

/// The harm of each node in one measure.
struct Harms(Vec<Harm>);

#[derive(Clone, Default)]
struct Harm {
    /// For each recent period: the harm above the usual level, and its anomalous part.
    periods: Vec<(f64, f64)>,
    /// The sum of the harm in all periods.
    total: f64,
    /// The anomalous share of the node's whole value; 0.9 if the value has grown tenfold.
    severity: f64,
    /// The harm of all its callers, who share its own in proportion.
    of_callers: f64,
}

impl Harms {
    fn of(nodes: &[Node], order: &[Visit], measure: Measure) -> Self {
        let mut harms = vec![Harm::default(); nodes.len()];
        for Visit { at, .. } in order.iter().rev() {
            harms[*at] = Harm::of(&nodes[*at], measure);
        }
        for Visit { at, callees, .. } in order
            .iter()
            .filter(|it| nodes[it.at].role != Role::Consequence)
        {
            for &callee in callees {
                harms[callee].of_callers += harms[*at].total;
            }
        }
        Self(harms)
    }

    /// The share of a caller's harm that a callee explains.
    fn explained(&self, caller: usize, callee: usize) -> f64 {
        let (caller, callee) = (&self.0[caller], &self.0[callee]);
        if caller.total <= 0.0 {
            return 0.0;
        }
        let portion = caller.total / callee.of_callers.max(caller.total);
        let periods = caller.periods.iter().zip(&callee.periods);
        let explained = periods.map(|(caller, callee)| caller.0.min(callee.1 * portion));
        explained.sum::<f64>() / caller.total
    }
}

impl Harm {
    fn of(node: &Node, measure: Measure) -> Self {
        let (usual, ceiling) = normal_range(&node.normal, measure);
        let (mut harm, mut whole) = (Self::default(), 0.0);
        for sample in &node.recent {
            let value = sample.value(measure).unwrap_or(0.0);
            let above = |level: f64| sample.count * (value - level).max(0.0);
            harm.periods.push((above(usual), above(ceiling)));
            harm.total += above(usual);
            whole += above(0.0);
        }
        // Without a usual value, every latency would look like the cause of timeouts.
        if usual > 0.0 {
            harm.severity = harm.anomalous() / f64::max(whole, f64::MIN_POSITIVE);
        }
        harm
    }

    fn anomalous(&self) -> f64 {
        self.periods.iter().map(|period| period.1).sum()
    }

    /// The anomalous share of the harm: near 1 for a clear anomaly, near 0 for noise.
    fn strength(&self) -> f64 {
        self.anomalous() / self.total.max(f64::MIN_POSITIVE)
    }
}

/// The usual value, and the highest that is not anomalous. If the last normal period is above the
/// median, the level has drifted before the fault, and both move with it.
pub(super) fn normal_range(normal: &[Sample], measure: Measure) -> (f64, f64) {
    let mut values: Vec<f64> = normal.iter().filter_map(|it| it.value(measure)).collect();
    let Some(&last) = values.last() else {
        return (0.0, 0.0);
    };
    values.sort_by(f64::total_cmp);
    let quantile = |share: f64| values[((values.len() - 1) as f64 * share).round() as usize];
    let (median, ceiling) = (quantile(0.5), quantile(NORMAL_QUANTILE));
    let usual = median.max(last);
    // Only the distance is computed, so that rounding cannot put the ceiling below the usual value.
    let margin = ceiling - median;
    match measure == Measure::Latency && median > 0.0 {
        true => (usual, usual + margin * usual / median),
        false => (usual, usual + margin),
    }
}

impl Sample {
    pub(super) fn value(&self, measure: Measure) -> Option<f64> {
        let value = match measure {
            Measure::Latency => self.latency,
            Measure::Errors => self.errors,
            Measure::Saturation => self.saturation,
        };
        value.filter(|value| value.is_finite())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node with a normal latency of 10 and no errors.
    fn node(callees: &[usize], count: f64, latency: f64, errors: f64) -> Node {
        let sample = |latency, errors| Sample {
            count,
            latency: Some(latency),
            errors: Some(errors),
            saturation: None,
        };
        Node {
            callees: callees.to_vec(),
            normal: [9.0, 11.0, 10.0].map(|it| sample(it, 0.0)).to_vec(),
            recent: vec![sample(latency, errors)],
            ..Node::default()
        }
    }

    fn ranked(nodes: &[Node], measure: Measure) -> Vec<usize> {
        rank(nodes, 0, measure).iter().map(|it| it.0).collect()
    }

    #[test]
    fn deepest_node_that_explains_the_harm_is_first() {
        let nodes = [
            node(&[1, 3], 100.0, 110.0, 0.0),
            node(&[2], 100.0, 105.0, 0.0),
            // It closes a cycle, and calls a node that does not exist.
            node(&[0, 9], 100.0, 100.0, 0.0),
            // It is slower, but rarely called.
            node(&[], 1.0, 300.0, 0.0),
            // The target does not reach it.
            node(&[], 100.0, 900.0, 0.0),
        ];
        assert_eq!(ranked(&nodes, Measure::Latency), [2, 1, 0, 3]);
    }

    #[test]
    fn callee_that_explains_little_ranks_below_its_caller() {
        let nodes = [node(&[1], 100.0, 110.0, 0.0), node(&[], 100.0, 30.0, 0.0)];
        assert_eq!(ranked(&nodes, Measure::Latency), [0, 1]);
    }

    #[test]
    fn slow_or_stopped_callee_explains_errors() {
        let mut nodes = [
            node(&[1, 2], 100.0, 900.0, 0.5),
            node(&[], 100.0, 890.0, 0.0),
            Node::default(),
        ];
        assert_eq!(ranked(&nodes, Measure::Errors), [1, 0]);
        (nodes[1], nodes[2].is_down) = (node(&[], 100.0, 10.0, 0.0), true);
        assert_eq!(ranked(&nodes, Measure::Errors), [2, 0]);
    }

    #[test]
    fn dead_service_ranks_before_its_database() {
        // A young collector has no normal periods, and notices a stop only after some time.
        for (has_normal, is_down) in [(true, true), (false, true), (false, false)] {
            let mut nodes = [
                node(&[1], 100.0, 50.0, 0.5),
                node(&[2], 50.0, 98.0, 0.0),
                node(&[], 50.0, 95.0, 0.0),
            ];
            nodes
                .iter_mut()
                .for_each(|it| it.normal.retain(|_| has_normal));
            // The first node is the call to the service, so both stand for the service.
            (nodes[0].is_down, nodes[1].is_down) = (is_down, is_down);
            let ranked = ranked(&nodes, Measure::Errors);
            assert_eq!(ranked.last(), Some(&2), "{has_normal} {is_down}");
        }
    }

    #[test]
    fn ceiling_is_never_below_the_usual_value() {
        for number in 1..1000 {
            let normal = node(&[], 1.0, f64::from(number) / 7.0, 0.0).recent;
            let (usual, ceiling) = normal_range(&normal, Measure::Latency);
            assert!(ceiling >= usual, "{number}");
        }
    }

    #[test]
    fn level_that_has_drifted_before_the_fault_is_normal() {
        let mut nodes = [node(&[1], 100.0, 50.0, 0.0), node(&[], 100.0, 500.0, 0.0)];
        nodes[1].normal.push(nodes[1].recent[0]);
        assert_eq!(ranked(&nodes, Measure::Latency), [0]);
    }
}
