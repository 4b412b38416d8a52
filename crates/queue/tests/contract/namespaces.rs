//! Namespaces that share a queue.

use anyhow::{Context, Result};
use catena_data::{DatabaseKeys, INVALID_MESSAGE};
use catena_middleware::reasons::{CONFLICT, NOT_FOUND};
use catena_queue::{
    Message, dead_letters,
    namespace::{Claimant, Claims, Names, for_operator, release},
};
use framework::{Cluster, Setup, Target, case};
use futures_util::future::try_join_all;

use crate::{
    Case,
    fixture::{Fixture, assert_fails, assert_received, connect},
    service::Service,
};

/// A queue has one list of claims, so only one case can use that of the shared broker.
pub(crate) const CASES: &[Case] = &[case!(existing_topics_stay_with_their_namespace)];

pub(crate) const SQL_CASES: &[Case] = &[
    case!(one_of_several_new_namespaces_gets_the_plain_names),
    case!(namespaces_that_have_mixed_their_messages_are_separated),
    case!(an_operator_decides_what_the_queue_does_not_show),
    case!(a_lost_claim_is_repeated_only_in_its_queue),
    case!(a_second_environment_with_the_same_namespace_is_refused),
    case!(a_full_queue_takes_claims),
];

/// The prefix that a service gets.
async fn prefix(f: &Fixture, service: &Service, namespace: &str) -> Result<String> {
    let own = service.in_namespace(f, namespace).await?;
    own.queue.topic_names().await?;
    let names = Claims::read(&*f.queue).await?.of(namespace);
    Ok(names.context("no claim")?.prefix(namespace))
}

async fn refusal(f: &Fixture, service: &Service, namespace: &str) -> Result<String> {
    let own = service.in_namespace(f, namespace).await?;
    let error = own.publish(0..1, 1).await.err();
    Ok(error.context("the message is published")?.to_string())
}

async fn existing_topics_stay_with_their_namespace(f: &Fixture) -> Result<()> {
    f.publish(0..1, 1).await?;
    f.consume("shop", 1).await?;
    let waiting = f.publish(1..9, 4).await?;

    // The new namespace starts first, and is even the default one.
    let (new, old) = (
        Service::new("shop").await?,
        Service::upgraded("shop").await?,
    );
    let staging = new.in_namespace(f, "default").await?;
    let tests = staging.publish(10..14, 4).await?;
    let production = old.in_namespace(f, "production").await?;
    assert_received(&production.consume("shop", 8).await?, &waiting);
    assert_received(&staging.consume("shop", 4).await?, &tests);
    assert_eq!(f.state().await?.lag("a new group"), 9);

    let longest = dead_letters::topic_of(&"t".repeat(120), "shop");
    let both = [longest.as_str(), &longest[..120]].map(|topic| Message::new(topic, "k", ""));
    staging.queue.publish(&both).await?;
    let operator = for_operator(f.queue.clone(), "default");
    let names = operator.topic_names().await?;
    assert_eq!(names, [f.topic.as_str(), &longest[..120], &longest]);
    let letters = dead_letters::list(&*operator, &longest[..120], "shop").await?;
    assert_received(&letters, &both[..1]);

    let names = production.queue.topic_names().await?;
    assert!(names.contains(&f.topic), "{names:?}");
    assert!(!names.iter().any(|name| name.starts_with("catena-ns")));
    let foreign = format!("catena-ns.default.{}", f.topic);
    assert!(f.queue.topic(&foreign).await?.is_some());
    let subscribed = production.queue.subscribe(&foreign, "shop").await;
    assert_fails(subscribed, &INVALID_MESSAGE);
    let misspelt = for_operator(f.queue.clone(), "prod");
    assert_fails(misspelt.topic_names().await, &NOT_FOUND);
    Ok(())
}

async fn one_of_several_new_namespaces_gets_the_plain_names(f: &Fixture) -> Result<()> {
    let start = async |namespace| prefix(f, &Service::new("shop").await?, namespace).await;
    let prefixes = try_join_all(["a", "a", "b", "c"].map(start)).await?;
    assert_eq!(prefixes[0], prefixes[1]);
    let plain = prefixes[1..].iter().filter(|prefix| prefix.is_empty());
    assert_eq!(plain.count(), 1, "{prefixes:?}");
    // The topic `b.c` of `a` is not the topic `c` of `a.b`.
    assert_eq!(start("a.b").await?, "catena-ns.aDOTb.");
    Ok(())
}

async fn namespaces_that_have_mixed_their_messages_are_separated(f: &Fixture) -> Result<()> {
    let upgrade = async |namespace| prefix(f, &Service::upgraded("shop").await?, namespace).await;
    assert_eq!(upgrade("production").await?, "");
    assert_eq!(upgrade("staging").await?, "catena-ns.staging.");
    Ok(())
}

async fn an_operator_decides_what_the_queue_does_not_show(f: &Fixture) -> Result<()> {
    f.subscribe("shop").await?.close().await;
    let new = Service::new("points").await?;
    let text = refusal(f, &new, "production").await?;
    let command = "catena ctl --namespace production queue names plain";
    assert!(text.contains(command), "{text}");
    Claims::set(&*f.queue, "production", Names::Plain, false).await?;
    assert_eq!(prefix(f, &new, "production").await?, "");

    // Another team has used other topics.
    let old = Service::upgraded("mail").await?;
    let text = refusal(f, &old, "team").await?;
    assert!(text.contains("team queue names plain --force"), "{text}");
    for (namespace, names) in [("team", Names::Plain), ("production", Names::Prefixed)] {
        let set = Claims::set(&*f.queue, namespace, names, false).await;
        assert_fails(set, &CONFLICT);
    }
    Claims::set(&*f.queue, "team", Names::Plain, true).await?;
    assert_eq!(prefix(f, &old, "team").await?, "");
    assert_eq!(f.state().await?.lag("shop"), 0);
    Ok(())
}

async fn a_lost_claim_is_repeated_only_in_its_queue(f: &Fixture) -> Result<()> {
    let service = Service::new("shop").await?;
    assert_eq!(prefix(f, &service, "staging").await?, "");
    f.subscribe("shop").await?.close().await;
    let database = f.queue.database().context("not SQL")?;
    let lose = "DELETE FROM catena_queue_messages";
    database.execute(lose, Vec::new()).await?;
    assert_eq!(Claims::read(&*f.queue).await?.of("staging"), None);
    assert_eq!(prefix(f, &service, "staging").await?, "");

    // The service moves to the queue of a namespace that has not been upgraded.
    let (url, _dir) = crate::sql::open_sqlite()?;
    let other = Fixture::new(url, f.topic.clone()).await?;
    other.subscribe("shop").await?.close().await;
    let moved = prefix(&other, &service, "staging").await?;
    assert_eq!(moved, "catena-ns.staging.");
    other.queue.close().await;
    Ok(())
}

/// Otherwise, no consumer could empty it after an upgrade.
async fn a_full_queue_takes_claims(f: &Fixture) -> Result<()> {
    let published = f.publish(0..5, 5).await?;
    let full = Fixture {
        url: f.url.clone(),
        queue: connect(&f.url, |options| options.max_bytes = 1).await?,
        topic: f.topic.clone(),
    };
    let service = Service::upgraded("shop").await?;
    let own = service.in_namespace(&full, "default").await?;
    assert!(own.queue.is_full().await?);
    assert_received(&own.consume("shop", 5).await?, &published);
    full.queue.close().await;
    Ok(())
}

async fn a_second_environment_with_the_same_namespace_is_refused(f: &Fixture) -> Result<()> {
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await?;
    let kv = store.members[0].embedded().context("it is embedded")?;
    // Separate keys stand for the two stores.
    let [production, staging] = ["a", "b"].map(|it| DatabaseKeys::new(kv.clone(), it, "shop"));
    let publish = async |keys: &DatabaseKeys, token: &str| {
        keys.replace(token).await?;
        let service = Service::new("shop").await?;
        let claimant = Claimant::new(service.database(), &f.url, "default", "shop").await?;
        let own = f.seen_by(claimant.with_database(Some(token), keys.clone()));
        own.publish(0..1, 1).await
    };
    publish(&production, "first").await?;
    let refusal = publish(&staging, "other").await.err();
    let refusal = refusal.context("staging publishes")?.to_string();
    assert!(refusal.contains("default queue release"), "{refusal}");
    // Production restarts, and later replaces its database.
    publish(&production, "first").await?;
    publish(&production, "second").await?;
    assert_eq!(f.state().await?.lag("shop"), 3);

    release(&*f.queue, "default").await?;
    publish(&staging, "other").await?;
    assert!(publish(&production, "second").await.is_err());
    Ok(())
}
