//! The console while other parts fail.

use anyhow::Result;
use framework::{Cluster, Placement, Setup, Target, case};
use rustix::process::Signal;
use serde_json::json;

use super::start_alone;
use crate::{Case, fixture::Chain};

pub(super) const CASES: &[Case] = &[
    case!(pages_stay_readable_without_a_quorum),
    case!(a_part_that_hangs_leaves_the_rest_of_a_page),
];

async fn pages_stay_readable_without_a_quorum(chain: &mut Chain) -> Result<()> {
    let placement = || Placement {
        program: Some(framework::catena_binary()),
        ..Placement::default()
    };
    let setup = Setup::new(Target::Catena, 2).placements(vec![placement(), placement()]);
    chain.store = Cluster::start(setup).await?;
    let console = start_alone(chain).await?;
    let id = console.address.replace(':', "-");
    chain
        .ctl_until("svc ls catena-console", |lines| lines.len() == 2)
        .await?;
    console
        .change(console.edit("shop", "greeting: hello").await?)
        .await?;
    let survivor = chain.store.client(0)?;
    survivor.get("/").await?;
    chain.store.members[1].kill()?;

    console.wait_for("keys", "cannot reach a quorum").await?;
    for (page, text) in [
        ("", "voter"),
        ("services", "catena-console"),
        ("service?name=catena-console", &id),
        ("keys?prefix=/config/v1/default/shop/", "greeting: hello"),
        ("document?app=shop&name=main.yaml", "greeting: hello"),
        ("changes", "shop/main.yaml"),
    ] {
        console.wait_for(page, text).await?;
    }
    let drain = json!({"action": "drain", "service": "catena-console", "id": id});
    let refused = console.post_once("preview", &drain).await?;
    assert!(
        refused.status == 503 && refused.body.contains("quorum"),
        "{}",
        refused.body
    );

    chain.store.members[0].kill()?;
    console
        .wait_for("services", "catena-console")
        .await
        .map(drop)
}

async fn a_part_that_hangs_leaves_the_rest_of_a_page(chain: &mut Chain) -> Result<()> {
    // The registrations outlast the test.
    let database = format!("--collector-database={}", chain.sqlite("traces"));
    let flags = [&*database, "--collector-ttl=10m", "--order-ttl=10m"];
    chain.add_with("parts", &["collector", "order"], &flags)?;

    let console = start_alone(chain).await?;
    console.wait_for("orders", "<td>catena-order</td>").await?;
    console.wait_for("services", "catena-collector").await?;
    chain.process("parts")?.signal(Signal::STOP)?;

    let (overview, orders) = tokio::try_join!(
        console.wait_for("", "leader</span>"),
        console.wait_for("orders", "<td>catena-order</td>"),
    )?;
    for page in [overview, orders] {
        assert!(page.contains("class=\"problem\""), "{page}");
    }
    Ok(())
}
