//! etcd's feature gates.

use std::collections::BTreeMap;

use super::{
    flags::{self, Support},
    values::FlagValues,
};

/// A feature gate of etcd 3.7.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) name: &'static str,
    /// The default in etcd.
    pub(crate) default: bool,
    /// What happens here if it is set to another value.
    pub(crate) support: Support,
    alpha: bool,
}

const ALPHA: bool = true;
const BETA: bool = false;

const fn gate(name: &'static str, alpha: bool, support: Support) -> Gate {
    Gate {
        name,
        default: !alpha,
        support,
        alpha,
    }
}

/// All gates, in the order of etcd's help.
pub(crate) static GATES: [Gate; 9] = [
    gate("CompactHashCheck", ALPHA, Support::Full),
    gate(
        "FastLeaseKeepAlive",
        BETA,
        Support::NoEffect("lease keepalives never wait for other requests"),
    ),
    gate("InitialCorruptCheck", ALPHA, Support::Full),
    gate(
        "LeaseCheckpoint",
        ALPHA,
        Support::NoEffect("checkpoints of lease TTLs are always made"),
    ),
    gate(
        "LeaseCheckpointPersist",
        ALPHA,
        Support::NoEffect("checkpoints of lease TTLs are always persisted"),
    ),
    gate(
        "PriorityRequest",
        ALPHA,
        Support::NoEffect("all proposals share one queue"),
    ),
    gate(
        "SetMemberLocalAddr",
        ALPHA,
        Support::Unsupported("peer connections are not bound to an address"),
    ),
    gate(
        "StopGRPCServiceOnDefrag",
        ALPHA,
        Support::NoEffect("defragmentation does not block requests"),
    ),
    gate(
        "TxnModeWriteWithSharedBuffer",
        BETA,
        Support::NoEffect("reads never block writes"),
    ),
];

/// Parses `Name=bool,Name=bool`. The error texts are etcd's.
pub(crate) fn parse(text: &str) -> Result<BTreeMap<&'static str, bool>, String> {
    let mut given = BTreeMap::new();
    for element in catena_text::list(text) {
        let (name, value) = match element.split_once('=') {
            Some((name, value)) => (name.trim(), value.trim()),
            None => return Err(format!("missing bool value for {element}")),
        };
        let value = catena_text::boolean(value).map_err(|_| {
            format!(
                "invalid value of {name}={value}, err: strconv.ParseBool: parsing \"{value}\": invalid syntax"
            )
        })?;

        match name {
            "AllAlpha" => set_stage(&mut given, ALPHA, value),
            "AllBeta" => set_stage(&mut given, BETA, value),
            _ => {
                let gate = GATES.iter().find(|gate| gate.name == name);
                let gate = gate.ok_or_else(|| format!("unrecognized feature gate: {name}"))?;
                given.insert(gate.name, value);
            }
        }
    }
    Ok(given)
}

/// Sets all gates of a stage that were not set by name.
fn set_stage(given: &mut BTreeMap<&'static str, bool>, alpha: bool, value: bool) {
    for gate in GATES.iter().filter(|gate| gate.alpha == alpha) {
        given.entry(gate.name).or_insert(value);
    }
}

/// The value of every gate: the one in `--feature-gates`, or that of the old flag which the gate
/// replaced, or etcd's default.
pub(crate) fn states(values: &FlagValues) -> BTreeMap<&'static str, bool> {
    let mut states = parse(values.text("feature-gates")).expect("checked when it was set");
    for flag in flags::all() {
        if let Support::FeatureGate(name) = flag.support
            && values.is_set(flag.name)
        {
            states.entry(name).or_insert(values.bool(flag.name));
        }
    }
    for gate in &GATES {
        states.entry(gate.name).or_insert(gate.default);
    }
    states
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gates_are_parsed_and_invalid_ones_reported() {
        let given = parse("LeaseCheckpoint=true, FastLeaseKeepAlive=false").unwrap();
        let expected = [("FastLeaseKeepAlive", false), ("LeaseCheckpoint", true)];
        assert_eq!(given, BTreeMap::from(expected));
        assert_eq!(
            parse("Foo=true").unwrap_err(),
            "unrecognized feature gate: Foo"
        );
        assert_eq!(
            parse("LeaseCheckpoint").unwrap_err(),
            "missing bool value for LeaseCheckpoint"
        );
        let error = parse("LeaseCheckpoint=x").unwrap_err();
        assert!(error.contains("invalid value of"), "{error}");
    }

    #[test]
    fn a_gate_set_by_name_wins_over_its_stage() {
        // The order of the stage and the gate makes no difference.
        for text in [
            "CompactHashCheck=false,AllAlpha=true",
            "AllAlpha=true,CompactHashCheck=false",
        ] {
            let given = parse(text).unwrap();
            assert!(!given["CompactHashCheck"], "{text}");
            assert!(given["InitialCorruptCheck"], "{text}");
            assert!(!given.contains_key("FastLeaseKeepAlive"), "{text}");
        }
    }
}
