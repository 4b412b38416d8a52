//! The ports of the members.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    path::Path,
};

use anyhow::{Result, ensure};
use serde_json::Value;

/// File in the data directory with the first port that the cluster was created with.
pub(super) const FIRST_PORT_FILE: &str = "first-port";

/// etcd's default client port.
pub(super) const FIRST_PORT: u16 = 2379;

/// Distance between the members' ports, as in the local cluster of etcd's documentation: 2379,
/// 22379, 32379.
const PORT_STEP: u32 = 10_000;

/// Distance used when the usual ports run out: room for a client port and a peer port.
const SPARE_STEP: u32 = 2;

/// The client port of each member, and a remark if some ports are unusual. The usual ports are the
/// first one, 20000 above it, and every 10000 from there up to the highest port. Further members
/// get the skipped port, 10000 above the first, then ports right after the first.
pub(super) fn member_ports(first: u16, count: u8) -> Result<(Vec<u16>, Option<String>)> {
    let usual = std::iter::once(0).chain((2..=6).map(|step| step * PORT_STEP));
    let adjacent = (1..=u32::from(count)).map(|number| number * SPARE_STEP);
    let usual_count = usual
        .clone()
        .filter_map(|offset| port(first, offset))
        .count();

    let ports: Vec<u16> = usual
        .chain(std::iter::once(PORT_STEP))
        .chain(adjacent)
        .filter_map(|offset| port(first, offset))
        .take(usize::from(count))
        .collect();
    ensure!(
        ports.len() == usize::from(count),
        "--first-port {first} leaves no room for {count} members"
    );

    let unusual: Vec<String> = ports.iter().skip(usual_count).map(u16::to_string).collect();
    let note = (!unusual.is_empty()).then(|| {
        format!(
            "there are not enough ports in steps of {PORT_STEP} from {first}; the last members use {}",
            unusual.join(", ")
        )
    });
    Ok((ports, note))
}

/// The client port at an offset, if it and the peer port after it are valid ports.
fn port(first: u16, offset: u32) -> Option<u16> {
    let port = u16::try_from(u32::from(first) + offset).ok()?;
    (port < u16::MAX).then_some(port)
}

/// The first port that the cluster in `data_dir` was created with, if it is known. Earlier releases
/// recorded the port only in the log of the first member.
pub(super) fn original_first_port(data_dir: &Path, log: &Path) -> Option<u16> {
    if let Ok(text) = fs::read_to_string(data_dir.join(FIRST_PORT_FILE)) {
        return text.trim().parse().ok();
    }

    let lines = BufReader::new(File::open(log).ok()?)
        .lines()
        .map_while(Result::ok);
    let creations = lines.filter(|line| {
        line.contains(r#""member-initialized":false"#)
            && line.contains(r#""initial-cluster-state":"new""#)
    });
    let creation: Value = serde_json::from_str(&creations.last()?).ok()?;
    let (_, port) = creation["listen-client-urls"][0]
        .as_str()?
        .rsplit_once(':')?;
    port.parse().ok()
}
