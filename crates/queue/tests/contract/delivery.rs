//! Publishing and consuming.

use std::{collections::BTreeSet, time::Duration};

use anyhow::Result;
use catena_data::INVALID_MESSAGE;
use catena_queue::{Message, PARTITION_LOST, Subscription};
use framework::case;
use futures_util::FutureExt;
use tokio::time::sleep;

use crate::{
    Case,
    fixture::{Fixture, assert_fails, assert_received, connect, messages_of, receive},
};

pub(crate) const CASES: &[Case] = &[
    case!(a_stalled_member_loses_its_partitions),
    case!(members_share_the_partitions),
    case!(each_key_keeps_its_order),
    case!(a_key_has_the_partition_of_kafkas_java_client),
    case!(groups_are_independent),
    case!(uncommitted_messages_are_delivered_again),
    case!(a_dropped_receive_skips_nothing),
    case!(messages_at_the_limits_arrive_and_others_are_refused),
];

/// Receives until each of these messages has arrived, among others and duplicates.
async fn receive_each(member: &mut dyn Subscription, messages: &[Message]) -> Result<()> {
    let mut missing = messages.to_vec();
    while !missing.is_empty() {
        let received = receive(member, 1).await?;
        missing.retain(|message| messages_of(&received).all(|other| other != message));
    }
    Ok(())
}

async fn each_key_keeps_its_order(f: &Fixture) -> Result<()> {
    let mut published = f.publish(0..600, 30).await?;
    published.extend(f.publish(600..700, 7).await?);
    assert_received(&f.consume("g", 700).await?, &published);
    Ok(())
}

async fn a_key_has_the_partition_of_kafkas_java_client(f: &Fixture) -> Result<()> {
    // The hashes are from the tests of Kafka's `Utils.murmur2`.
    let hashes = [
        ("21", -973_932_308_i32),
        ("foobar", -790_332_482),
        ("a-little-bit-long-string", -985_981_536),
        ("a-little-bit-longer-string", -1_486_304_829),
        ("abc", 479_470_107),
    ];
    let messages = hashes.map(|(key, hash)| Message::new(&f.topic, key, hash.to_string()));
    f.queue.publish(&messages).await?;

    for delivery in f.consume("g", hashes.len()).await? {
        let hash: i32 = delivery.message.parse()?;
        assert_eq!(delivery.partition, (hash & i32::MAX).cast_unsigned() % 4);
    }
    Ok(())
}

async fn groups_are_independent(f: &Fixture) -> Result<()> {
    let mut published = f.publish(0..20, 5).await?;
    assert_received(&f.consume("a", 20).await?, &published);
    published.extend(f.publish(20..30, 5).await?);
    assert_received(&f.consume("b", 30).await?, &published);
    // A group of the same name on another topic is another group.
    let other = format!("{}-other", f.topic);
    f.queue.publish(&[Message::new(&other, "k", "")]).await?;
    let mut member = f.queue.subscribe(&other, "c").await?;
    receive(&mut *member, 1).await?;
    member.commit().await?;
    member.close().await;

    let topic = f.state().await?;
    assert_eq!(Vec::from_iter(topic.groups.keys()), ["a", "b"]);
    assert_eq!((topic.lag("a"), topic.lag("b")), (10, 0));
    Ok(())
}

async fn members_share_the_partitions(f: &Fixture) -> Result<()> {
    let mut members = [f.subscribe("g").await?, f.subscribe("g").await?];
    // Until the group has settled, one member can get all partitions, and messages can arrive twice.
    loop {
        let published = f.publish(0..16, 16).await?;
        let mut missing: BTreeSet<_> = published.iter().map(|message| &message.id).collect();
        let mut partitions = [BTreeSet::new(), BTreeSet::new()];
        while !missing.is_empty() {
            for (member, partitions) in members.iter_mut().zip(&mut partitions) {
                for delivery in member.receive().await? {
                    if missing.remove(&delivery.message.id) {
                        partitions.insert(delivery.partition);
                    }
                }
            }
        }

        if partitions.iter().all(|own| own.len() == 2) {
            assert!(partitions[0].is_disjoint(&partitions[1]));
            break;
        }
    }

    // The other member takes over from a member that leaves.
    let [first, mut second] = members;
    first.close().await;
    receive_each(&mut *second, &f.publish(0..16, 16).await?).await?;
    second.close().await;
    Ok(())
}

async fn uncommitted_messages_are_delivered_again(f: &Fixture) -> Result<()> {
    f.publish(0..10, 5).await?;
    let mut member = f.subscribe("g").await?;
    receive(&mut *member, 10).await?;
    member.commit().await?;
    let uncommitted = f.publish(10..20, 5).await?;
    receive(&mut *member, 10).await?;
    member.close().await;
    assert_eq!(f.state().await?.lag("g"), 10);
    assert_received(&f.consume("g", 10).await?, &uncommitted);
    assert_eq!(f.state().await?.lag("g"), 0);
    Ok(())
}

async fn a_stalled_member_loses_its_partitions(f: &Fixture) -> Result<()> {
    let published = f.publish(0..5, 1).await?;
    let hasty = connect(&f.url, |options| {
        options.lease_time = Duration::from_secs(3)
    })
    .await?;
    let mut stalled = hasty.subscribe(&f.topic, "g").await?;
    receive(&mut *stalled, 1).await?;

    // When the successor has messages of all partitions, the stalled member has none.
    let mut successor = f.subscribe("g").await?;
    let published = [published, f.publish(0..16, 16).await?].concat();
    receive_each(&mut *successor, &published).await?;
    assert_fails(stalled.commit().await, &PARTITION_LOST);
    assert_eq!(f.state().await?.lag("g"), 21);

    // Also an empty group takes no offsets from the stalled member, which can join again.
    successor.close().await;
    let _refused_or_empty = stalled.commit().await;
    assert_eq!(f.state().await?.lag("g"), 21);
    receive_each(&mut *stalled, &published).await?;
    stalled.close().await;
    hasty.close().await;
    Ok(())
}

async fn a_dropped_receive_skips_nothing(f: &Fixture) -> Result<()> {
    let published = f.publish(0..600, 60).await?;
    let (mut member, mut received) = (f.subscribe("g").await?, Vec::new());
    for attempt in 0_u32.. {
        // Each future is polled a few times, and then dropped.
        let mut next = member.receive();
        for _ in 0..=attempt % 8 {
            if let Some(batch) = (&mut next).now_or_never() {
                received.extend(batch?);
                break;
            }
            sleep(Duration::from_millis(2)).await;
        }
        if received.len() >= 300 || attempt > 1000 {
            break;
        }
    }

    let rest = published.len() - received.len();
    received.extend(receive(&mut *member, rest).await?);
    assert_received(&received, &published);
    member.close().await;
    Ok(())
}

async fn messages_at_the_limits_arrive_and_others_are_refused(f: &Fixture) -> Result<()> {
    let mut largest = Message::new(&f.topic, "é".repeat(127) + "k", vec![0xff; 256 << 10]);
    largest.id = "i".repeat(255);
    largest.headers = [
        ("a".to_owned(), "v".repeat((16 << 10) - 2)),
        ("b".to_owned(), String::new()),
    ]
    .into();

    let valid = [largest.clone(), Message::new(&f.topic, "k", "")];
    largest.payload.push(0);

    for invalid in [
        largest,
        Message::new(&f.topic, "", ""),
        Message::new("a b", "k", ""),
    ] {
        let batch = [
            Message::new(&f.topic, "k", "refused with its batch"),
            invalid,
        ];
        assert_fails(f.queue.publish(&batch).await, &INVALID_MESSAGE);
    }
    assert_fails(f.queue.subscribe(&f.topic, "a:b").await, &INVALID_MESSAGE);

    f.queue.publish(&[]).await?;
    f.queue.publish(&valid).await?;
    assert_received(&f.consume("g", 2).await?, &valid);
    Ok(())
}
