//! The description after a change of the machines.
//!
//! A machine normally is in `hosts` and has a folder. After an edit by hand, it can have only one
//! of the two.

use crate::model::{
    description::{Description, DescriptionError, Orders},
    host::Host,
    layout::DESCRIPTION_FILE,
};

#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeError {
    #[error(
        "{0} is in `hosts`, but has no folder: undo the change, \
         and use `catena cluster add`, `replace` or `move`"
    )]
    NoFolder(Host),
    #[error("{0} has a folder, but is not in `hosts`: run `catena cluster remove {0}`")]
    NotListed(Host),
    #[error("{host} is not a machine of this cluster: {DESCRIPTION_FILE} has {}", listed.join(", "))]
    Unknown { host: Host, listed: Vec<String> },
    #[error("{0} has the orders: `catena cluster replace` gives them to a new machine")]
    HasOrders(Host),
    #[error(
        "{0} is the only machine, so no other has the data: run `catena cluster move`, \
         and restore a backup"
    )]
    OnlyMachine(Host),
    #[error(transparent)]
    Description(#[from] DescriptionError),
}

type Result<T> = std::result::Result<T, ChangeError>;

/// Fails if the list of hosts was changed by hand.
pub(crate) fn check_unchanged(listed: &[Host], with_folders: &[Host]) -> Result<()> {
    if let Some(host) = difference(listed, with_folders).next() {
        return Err(ChangeError::NoFolder(host.clone()));
    }
    if let Some(host) = difference(with_folders, listed).next() {
        return Err(ChangeError::NotListed(host.clone()));
    }
    Ok(())
}

pub(crate) fn add(
    description: &Description,
    new: &Host,
    with_folders: &[Host],
) -> Result<Description> {
    // A host without a folder was removed by hand, with etcdctl.
    let mut hosts = description.hosts.clone();
    hosts.retain(|host| host == new || with_folders.contains(host));
    if !hosts.contains(new) {
        hosts.push(new.clone());
    }

    Ok(description.with_hosts(&hosts, &[])?)
}

pub(crate) fn remove(
    description: &Description,
    host: &Host,
    has_folder: bool,
) -> Result<Description> {
    check_is_known(description, host, has_folder)?;
    if description.has_orders_on(host) {
        return Err(ChangeError::HasOrders(host.clone()));
    }

    Ok(description.with_hosts(&description.hosts_without(host), &[])?)
}

pub(crate) fn replace(
    description: &Description,
    old: &Host,
    new: &Host,
    old_has_folder: bool,
) -> Result<Description> {
    check_is_known(description, old, old_has_folder)?;
    if description.hosts_without(old).is_empty() {
        return Err(ChangeError::OnlyMachine(old.clone()));
    }

    let mut hosts = description.hosts.clone();
    if let Some(host) = hosts.iter_mut().find(|host| *host == old) {
        *host = new.clone();
    } else if !hosts.contains(new) {
        hosts.push(new.clone());
    }
    Ok(description.with_hosts(&hosts, &[(old, new)])?)
}

/// New machines take over from the omitted machines, in order.
pub(crate) fn move_to(description: &Description, hosts: &[Host]) -> Result<Description> {
    let leaving = difference(&description.hosts, hosts);
    let coming = difference(hosts, &description.hosts);
    let mut moves: Vec<_> = leaving.zip(coming).collect();

    // The backup has the orders, so any machine can get them.
    if let Orders::On(old) = &description.orders
        && !hosts.contains(old)
        && moves.iter().all(|(from, _)| *from != old)
        && let Some(first) = hosts.first()
    {
        moves.push((old, first));
    }

    Ok(description.with_hosts(hosts, &moves)?)
}

fn check_is_known(description: &Description, host: &Host, has_folder: bool) -> Result<()> {
    if description.hosts.contains(host) || has_folder {
        return Ok(());
    }
    Err(ChangeError::Unknown {
        host: host.clone(),
        listed: description.hosts.iter().map(Host::to_string).collect(),
    })
}

fn difference<'a>(hosts: &'a [Host], others: &[Host]) -> impl Iterator<Item = &'a Host> {
    hosts.iter().filter(|host| !others.contains(host))
}
