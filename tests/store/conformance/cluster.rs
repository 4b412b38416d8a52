//! Cluster: the member list, and changes that are rejected.

use anyhow::{Result, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{
        MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
        MemberUpdateRequest,
    },
};

use crate::session::{Case, Session, case, ensure_error, revision_of};

pub(crate) const CASES: &[Case] = &[
    case!(every_member_is_listed),
    case!(ids_follow_from_urls),
    case!(bad_urls_are_rejected),
    case!(used_urls_are_rejected),
    case!(unknown_members_are_not_found),
    case!(voters_cannot_be_promoted),
    case!(last_member_cannot_be_removed).members(1),
    case!(learner_can_be_added_and_removed).fresh(&[]),
    case!(update_changes_urls).members(1).fresh(&[]),
];

async fn every_member_is_listed(s: &Session<'_>) -> Result<()> {
    for linearizable in [true, false] {
        let response = s
            .client
            .cluster()
            .member_list(MemberListRequest { linearizable })
            .await?
            .into_inner();
        ensure!(
            revision_of(&response.header) == 0
                && response.header.is_some_and(|header| header.member_id != 0)
        );
        ensure!(response.members.len() == s.cluster.members.len());
        ensure!(response.members.is_sorted_by_key(|member| member.id));

        for member in &s.cluster.members {
            let listed = response
                .members
                .iter()
                .find(|listed| listed.name == member.name);
            ensure!(
                listed.is_some_and(|listed| listed.peer_urls == [member.peer_url()]
                    && listed.client_urls == [member.endpoint()]
                    && !listed.is_learner),
                "{listed:?}"
            );
        }
    }
    Ok(())
}

async fn ids_follow_from_urls(s: &Session<'_>) -> Result<()> {
    use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

    let id = |bytes: &[u8]| {
        let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
        u64::from_be_bytes(std::array::from_fn(|place| digest.as_ref()[place]))
    };
    let mut ids = Vec::new();
    for member in s.client.members().await? {
        ensure!(member.id == id((member.peer_urls.concat() + "etcd-cluster").as_bytes()));
        ids.push(member.id);
    }
    ids.sort_unstable();

    let all: Vec<u8> = ids.iter().flat_map(|id| id.to_be_bytes()).collect();
    let header = s.client.get("k").await?.header.unwrap_or_default();
    ensure!(header.cluster_id == id(&all) && ids.contains(&header.member_id));
    Ok(())
}

fn adding(url: &str, is_learner: bool) -> MemberAddRequest {
    MemberAddRequest {
        peer_urls: vec![url.to_owned()],
        is_learner,
    }
}

async fn bad_urls_are_rejected(s: &Session<'_>) -> Result<()> {
    for url in [
        "",
        "nonsense",
        "http://127.0.0.1",
        "ftp://127.0.0.1:1",
        "http://127.0.0.1:1/path",
        "127.0.0.1:1",
        "https://127.0.0.1",
        "https://127.0.0.1:1/path",
    ] {
        ensure_error(
            s.client.cluster().member_add(adding(url, false)).await,
            errors::BAD_URLS,
        )?;
    }

    let none = MemberAddRequest::default();
    ensure_error(s.client.cluster().member_add(none).await, errors::BAD_URLS)
}

async fn used_urls_are_rejected(s: &Session<'_>) -> Result<()> {
    let url = s.cluster.members[0].peer_url();
    let result = s.client.cluster().member_add(adding(&url, true)).await;
    ensure_error(result, errors::PEER_URL_EXISTS)
}

async fn unknown_members_are_not_found(s: &Session<'_>) -> Result<()> {
    let mut cluster = s.client.cluster();
    ensure_error(
        cluster
            .member_remove(MemberRemoveRequest { id: 4711 })
            .await,
        errors::MEMBER_NOT_FOUND,
    )?;
    ensure_error(
        cluster
            .member_promote(MemberPromoteRequest { id: 4711 })
            .await,
        errors::MEMBER_NOT_FOUND,
    )?;

    let peer_urls = vec!["http://127.0.0.1:9".to_owned()];
    let update = MemberUpdateRequest {
        id: 4711,
        peer_urls,
    };
    ensure_error(
        cluster.member_update(update).await,
        errors::MEMBER_NOT_FOUND,
    )
}

async fn voters_cannot_be_promoted(s: &Session<'_>) -> Result<()> {
    let id = s.client.members().await?[0].id;
    let result = s
        .client
        .cluster()
        .member_promote(MemberPromoteRequest { id })
        .await;
    ensure_error(result, errors::NOT_LEARNER)
}

async fn last_member_cannot_be_removed(s: &Session<'_>) -> Result<()> {
    let id = s.client.members().await?[0].id;
    let error = s
        .client
        .cluster()
        .member_remove(MemberRemoveRequest { id })
        .await
        .err();
    // etcd returns this error with the code Unknown by mistake. Clients check the text.
    ensure!(error.is_some_and(|status| status.message() == errors::NOT_ENOUGH_STARTED.text));
    Ok(())
}

async fn learner_can_be_added_and_removed(s: &Session<'_>) -> Result<()> {
    let mut cluster = s.client.cluster();
    let (first, second) = ("http://127.0.0.1:10", "http://127.0.0.1:9");
    let count = s.cluster.members.len();
    s.wait_until_members_can_change().await?;

    let request = MemberAddRequest {
        peer_urls: vec![second.to_owned(), first.to_owned()],
        is_learner: true,
    };
    let added = cluster.member_add(request).await?.into_inner();
    let member = added.member.unwrap_or_default();
    ensure!(member.is_learner && member.name.is_empty());
    ensure!(member.peer_urls == [first, second], "the URLs are sorted");
    ensure!(added.members.len() == count + 1 && added.members.contains(&member));

    ensure_error(
        cluster
            .member_add(adding("http://127.0.0.1:11", true))
            .await,
        errors::TOO_MANY_LEARNERS,
    )?;

    let promote = MemberPromoteRequest { id: member.id };
    ensure_error(
        cluster.member_promote(promote).await,
        errors::LEARNER_NOT_READY,
    )?;

    let remove = MemberRemoveRequest { id: member.id };
    let left = cluster.member_remove(remove).await?.into_inner().members;
    ensure!(left.len() == count && s.client.members().await? == left);
    ensure_error(
        cluster.member_remove(remove).await,
        errors::MEMBER_NOT_FOUND,
    )?;
    s.client.put("k", "v").await?;
    Ok(())
}

async fn update_changes_urls(s: &Session<'_>) -> Result<()> {
    let id = s.client.members().await?[0].id;
    let peer_urls = vec!["http://127.0.0.1:9".to_owned()];
    let update = MemberUpdateRequest {
        id,
        peer_urls: peer_urls.clone(),
    };

    let members = s
        .client
        .cluster()
        .member_update(update)
        .await?
        .into_inner()
        .members;
    ensure!(members[0].peer_urls == peer_urls && members[0].id == id);
    ensure!(s.client.members().await? == members);
    Ok(())
}
