//! A cluster that has lost its majority, and `--force-new-cluster`.

use anyhow::{Result, ensure};
use framework::wait_until;

use super::recovery::{EXIT_TIMEOUT, check_recovered, kill_follower};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] =
    &[
        case!(forced_cluster_keeps_the_data_and_the_members_added_later)
            .members(3)
            .fresh(&[])
            .catena_only(),
    ];

async fn member_count(f: &Fixture<'_>) -> Result<usize> {
    let client = f.cluster.client(0)?;
    let members = wait_until("the members", EXIT_TIMEOUT, async || {
        client.members().await.ok()
    });
    Ok(members.await?.len())
}

async fn forced_cluster_keeps_the_data_and_the_members_added_later(
    f: &mut Fixture<'_>,
) -> Result<()> {
    let index = kill_follower(f).await?;
    f.cluster.members.swap(0, index);
    f.cluster.members.truncate(1);
    f.cluster.members[0].add_flag("--force-new-cluster");
    check_recovered(f).await?;
    ensure!(member_count(f).await? == 1);

    let endpoint = f.cluster.members[0].endpoint();
    let joining = f.cluster.prepare_joining("new")?;
    // The unit file of the new member is a copy, with the flag.
    joining.add_flag("--force-new-cluster");
    let url = joining.peer_url();
    f.ok(&[
        "member",
        "add",
        "new",
        "--peer-urls",
        &url,
        "--endpoints",
        &endpoint,
    ])?;
    check_recovered(f).await?;
    for member in &mut f.cluster.members {
        member.kill()?;
    }
    check_recovered(f).await?;
    ensure!(member_count(f).await? == 2);
    ensure!(
        f.cluster.members[0]
            .log()
            .contains("--force-new-cluster has no effect")
    );
    Ok(())
}
