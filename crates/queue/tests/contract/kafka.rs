//! What only a queue in Kafka does. All cases share one broker.

use std::{
    any::Any,
    collections::BTreeMap,
    fs,
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use catena_client::{pb::PutRequest, request};
use catena_data::{DatabaseKeys, IdentityGuard};
use catena_middleware::reasons::CONFLICT;
use catena_queue::{Message, QUEUE_UNAVAILABLE, Queue, Weakness, dead_letters};
use framework::{
    Authority, Cluster, Setup, Target, case,
    programs::{MissingProgram, kafka::Kafka},
    wait_until,
};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, AlterConfig, ConfigSource, ResourceSpecifier},
    client::DefaultClientContext,
    message::{Header, OwnedHeaders},
    mocking::MockCluster,
    producer::{FutureProducer, FutureRecord, Producer},
    types::{RDKafkaApiKey, RDKafkaRespErr},
};
use tokio::runtime::Runtime;

use crate::{
    Case,
    fixture::{Fixture, WAIT, assert_fails, assert_received, connect, messages_of, receive},
    service::Service,
};

pub(crate) const CASES: &[Case] = &[
    case!(an_interrupted_growth_is_finished_by_the_next),
    case!(errors_name_their_cause_but_no_password),
    case!(logins_work_over_tls),
    case!(messages_deleted_by_kafka_are_passed),
    case!(records_of_other_producers_become_valid_messages),
    case!(transactions_leave_no_lag),
    case!(discarded_dead_letters_do_not_return),
    case!(batches_fit_the_limit_of_their_topic),
    case!(a_refused_batch_is_sent_again_after_a_later_one_succeeds),
    case!(another_cluster_is_used_only_after_the_printed_command),
    case!(properties_reach_all_clients),
    case!(an_upgraded_service_needs_no_rights_for_claims),
];

/// It adds brokers, so it runs alone, after all other cases.
pub(crate) const LAST_CASE: Case = case!(topics_get_up_to_three_copies_and_weaker_ones_are_found);

static BROKER: Mutex<Option<Result<Arc<Kafka>>>> = Mutex::new(None);

pub(crate) fn open() -> Result<(String, Box<dyn Any>)> {
    Ok((broker()?.url(), Box::new(())))
}

/// Stops the broker. Fails if a client of the cases does not end.
pub(crate) fn stop() -> Result<()> {
    let _broker = BROKER.lock().expect("no holder of the lock panics").take();
    let have_ended = async || {
        let threads = fs::read_dir("/proc/self/task")
            .into_iter()
            .flatten()
            .flatten();
        let mut names = threads.filter_map(|thread| fs::read(thread.path().join("comm")).ok());
        names.all(|name| !name.starts_with(b"rdk:")).then_some(())
    };
    Runtime::new()?.block_on(wait_until("librdkafka's threads end", WAIT, have_ended))
}

fn broker() -> Result<Arc<Kafka>> {
    let start = || Ok(Arc::new(Runtime::new()?.block_on(Kafka::start())?));
    let mut broker = BROKER.lock().expect("no holder of the lock panics");
    match broker.get_or_insert_with(start) {
        Ok(broker) => Ok(broker.clone()),
        Err(error) => match error.downcast_ref::<MissingProgram>() {
            Some(missing) => Err(missing.clone().into()),
            None => Err(anyhow!("{error:#}")),
        },
    }
}

/// The settings of a client that is not Catena.
fn other_client() -> Result<ClientConfig> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker()?.address());
    Ok(config)
}

/// The settings that a topic has of its own.
async fn settings(topic: &str) -> Result<BTreeMap<String, String>> {
    let admin: AdminClient<DefaultClientContext> = other_client()?.create()?;
    let topic = ResourceSpecifier::Topic(topic);
    let mut answers = admin
        .describe_configs([&topic], &AdminOptions::new())
        .await?;
    let entries = answers.pop().context("no answer")??.entries.into_iter();
    let own = entries.filter(|entry| entry.source == ConfigSource::DynamicTopic);
    Ok(own
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect())
}

pub(crate) async fn set_size_limit(f: &Fixture, bytes: &str) -> Result<()> {
    set_setting(&f.topic, "max.message.bytes", bytes).await
}

async fn set_setting(topic: &str, name: &str, value: &str) -> Result<()> {
    let mut wanted = settings(topic).await?;
    wanted.insert(name.to_owned(), value.to_owned());
    let change = AlterConfig::new(ResourceSpecifier::Topic(topic));
    let change = wanted
        .iter()
        .fold(change, |change, (name, value)| change.set(name, value));
    let admin: AdminClient<DefaultClientContext> = other_client()?.create()?;
    admin.alter_configs([&change], &AdminOptions::new()).await?;
    wait_until("the setting is changed", WAIT, async || {
        (settings(topic).await.ok()? == wanted).then_some(())
    })
    .await
}

async fn an_interrupted_growth_is_finished_by_the_next(f: &Fixture) -> Result<()> {
    f.publish(0..1, 1).await?;
    let original = settings(&f.topic).await?;
    assert_eq!(
        (&*original["retention.ms"], &*original["retention.bytes"]),
        ("-1", "-1")
    );

    set_size_limit(f, "500000").await?;
    assert_fails(f.queue.set_partitions(&f.topic, 5).await, &CONFLICT);
    assert_eq!(settings(&f.topic).await?["max.message.bytes"], "500000");

    // An interrupted run leaves this limit, which refuses even the smallest message.
    set_size_limit(f, "80").await?;
    let mut smallest = [Message::new(&f.topic, "k", "")];
    smallest[0].id = "1".to_owned();
    let error = wait_until("a refusal", WAIT, async || {
        f.queue.publish(&smallest).await.err()
    })
    .await?;
    assert!(
        error.is(&QUEUE_UNAVAILABLE) && error.message().contains("run it again"),
        "{error:?}"
    );
    f.queue.set_partitions(&f.topic, 4).await?;
    assert_eq!(settings(&f.topic).await?, original);
    Ok(f.queue.publish(&smallest).await?)
}

fn secure_url(password: &str, ca_file: &str, mechanism: &str) -> Result<String> {
    let broker = broker()?;
    // An authority writes all files through one temporary file.
    static ISSUING: Mutex<()> = Mutex::new(());
    let _issuing = ISSUING.lock();
    let pair = broker
        .authority()
        .issue(&format!("client-{}", rand::random::<u64>()), &[])?;
    Ok(format!(
        "kafka://{}:{password}@{}?tls=true&ca-file={ca_file}&cert-file={}&key-file={}{mechanism}",
        Kafka::USER,
        broker.secure_address(),
        pair.certificate,
        pair.key
    ))
}

async fn logins_work_over_tls(f: &Fixture) -> Result<()> {
    // As an editor on Windows saves it.
    let pem = fs::read_to_string(broker()?.authority().path("ca.pem"))?;
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, format!("\u{feff}{}", pem.replace('\n', "\r\n")))?;

    let ca_file = file.path().display().to_string();
    let (user, password) = (Kafka::USER, Kafka::PASSWORD);
    let url = |mechanism| secure_url(password, &ca_file, mechanism);

    // As the instructions of a managed service have it.
    let properties = format!(
        "security.protocol=SASL_SSL&sasl.mechanisms=PLAIN&sasl.username={user}&sasl.password={password}&acks=all"
    );
    let with_properties = url("")?
        .replace(&format!("{user}:{password}@"), "")
        .replace("tls=true", &properties)
        .replace("ca-file", "ssl.ca.location");

    for url in [
        url("")?,
        url("&sasl=plain&replication-factor=1")?,
        with_properties,
    ] {
        let secure = Fixture::new(url, f.topic.clone()).await?;
        let published = secure.publish(0..5, 5).await?;
        assert_received(&secure.consume("g", 5).await?, &published);
        secure.queue.close().await;
    }
    Ok(())
}

async fn errors_name_their_cause_but_no_password(f: &Fixture) -> Result<()> {
    let (ca_file, stranger) = (
        broker()?.authority().path("ca.pem"),
        Authority::new("stranger")?,
    );
    let missing = secure_url("wrong-sesame", &stranger.path("missing.pem"), "")?;
    let error = connect(&missing, |_| ())
        .await
        .err()
        .context("the file is missing")?
        .to_string();
    assert!(
        error.contains("ssl.ca.location") && !error.contains("sesame"),
        "{error}"
    );

    let fails_with = async |url: &str, cause: &str| {
        let queue = connect(url, |_| ()).await?;
        // On a busy machine, the first error can be a timeout.
        wait_until(cause, WAIT, async || {
            let error = queue.publish(&f.messages(0..1, 1)).await.expect_err(cause);
            let text = format!("{error:?}");
            assert!(
                error.is(&QUEUE_UNAVAILABLE) && !text.contains("sesame"),
                "{text}"
            );
            error.message().contains(cause).then_some(())
        })
        .await?;
        queue.close().await;
        anyhow::Ok(())
    };
    // The port is bound, so that no other program gets it, but nothing listens.
    let closed = tokio::net::TcpSocket::new_v4()?;
    closed.bind(([127, 0, 0, 1], 0).into())?;
    let cases = [
        (
            secure_url("wrong-sesame", &ca_file, "")?,
            "Authentication failed",
        ),
        (
            secure_url(Kafka::PASSWORD, &stranger.path("ca.pem"), "")?,
            "certificate verify failed",
        ),
        (
            format!("kafka://{}", closed.local_addr()?),
            "Connection refused",
        ),
        (
            format!("{}?replication-factor=3", f.url),
            "replication factor",
        ),
    ];
    futures_util::future::try_join_all(cases.iter().map(|(url, cause)| fails_with(url, cause)))
        .await
        .map(drop)
}

async fn send(producer: &FutureProducer, record: FutureRecord<'_, [u8], [u8]>) -> Result<()> {
    let sent = producer.send(record.partition(0), Duration::ZERO).await;
    sent.map(drop).map_err(|(error, _)| error.into())
}

async fn records_of_other_producers_become_valid_messages(f: &Fixture) -> Result<()> {
    f.subscribe("g").await?.close().await;
    let producer: FutureProducer = other_client()?.set("compression.type", "zstd").create()?;
    let record = || FutureRecord::<[u8], [u8]>::to(&f.topic);
    let header = |key, value: Option<&[u8]>| OwnedHeaders::new().insert(Header { key, value });
    for record in [
        record(),
        record().key(b"").payload(b"x"),
        record()
            .key(b"\xff\0")
            .headers(header("binary", Some(b"\xff"))),
        record().key(b"\xff\0").headers(header("catena-id", None)),
        record().key(&[b'k'; 1000]),
        record().key(b"text"),
    ] {
        send(&producer, record).await?;
    }

    let received = f.consume("g", 6).await?;
    assert_eq!(f.queue.read(&f.topic, 0, 0).await?, received);

    let messages: Vec<_> = messages_of(&received).collect();
    for (index, message) in messages.iter().enumerate() {
        message.check()?;
        assert!(
            messages[..index]
                .iter()
                .all(|earlier| earlier.id != message.id)
        );
    }

    assert!(messages[0].payload.is_empty() && messages[1].payload == b"x");
    assert_eq!(messages[2].key, messages[3].key);
    assert_eq!(messages[5].key, "text");
    Ok(())
}

async fn transactions_leave_no_lag(f: &Fixture) -> Result<()> {
    let mut member = f.subscribe("g").await?;
    let producer: FutureProducer = other_client()?.set("transactional.id", &f.topic).create()?;
    producer.init_transactions(WAIT)?;

    for payload in ["aborted", "committed", "aborted"] {
        producer.begin_transaction()?;
        send(
            &producer,
            FutureRecord::to(&f.topic).payload(payload.as_bytes()),
        )
        .await?;
        match payload {
            "committed" => producer.commit_transaction(WAIT)?,
            _ => producer.abort_transaction(WAIT)?,
        }
    }

    // Each transaction has a record and a marker.
    f.until("all markers are written", |topic| {
        topic.partitions[0].end == 6
    })
    .await?;

    let mut received = receive(&mut *member, 1).await?;
    while f.state().await?.lag("g") > 0 {
        received.extend(member.receive().await?);
        member.commit().await?;
    }
    assert!(
        messages_of(&received)
            .map(|message| &message.payload)
            .eq([b"committed"])
    );
    assert_eq!(f.queue.read(&f.topic, 0, 0).await?, received);

    member.close().await;
    Ok(())
}

async fn discarded_dead_letters_do_not_return(f: &Fixture) -> Result<()> {
    let (queue, dead) = (&*f.queue, dead_letters::topic_of(&f.topic, "g"));
    queue.publish(&[Message::new(&dead, "k", "")]).await?;
    assert_eq!(dead_letters::discard(queue, &f.topic, "g").await?, 1);
    let forget = async || {
        queue
            .delete_group(&dead, dead_letters::REPLAY_GROUP)
            .await
            .ok()
    };
    wait_until("the offsets are gone", WAIT, forget).await?;
    assert_eq!(dead_letters::count(queue, &f.topic, "g").await?, 0);
    Ok(())
}

async fn messages_deleted_by_kafka_are_passed(f: &Fixture) -> Result<()> {
    f.publish(0..2, 1).await?;
    let partition = f.consume("g", 2).await?[0].partition.cast_signed();
    let published = f.publish(2..10, 1).await?;
    let mut before = TopicPartitionList::new();
    before.add_partition_offset(&f.topic, partition, Offset::Offset(6))?;
    let admin: AdminClient<DefaultClientContext> = other_client()?.create()?;
    admin.delete_records(&before, &AdminOptions::new()).await?;
    assert_eq!(f.state().await?.lag("g"), 4);
    assert_received(&f.consume("g", 4).await?, &published[4..]);
    Ok(())
}

async fn batches_fit_the_limit_of_their_topic(f: &Fixture) -> Result<()> {
    let mut published = f.publish(0..1, 1).await?;
    set_size_limit(f, "1024").await?;
    // Until the broker applies the limit, it accepts a message that the case does not count.
    let large = [Message::new(&f.topic, "large", vec![0; 2000])];
    let refused = async || f.queue.publish(&large).await.err();
    wait_until("the limit applies", WAIT, refused).await?;
    published.extend(f.publish(1..401, 200).await?);

    // A message that is too large on its own delays only its key.
    let behind = [Message::new(&f.topic, "large", "")];
    let batch = [&large, &f.messages(401..501, 50)[..], &behind].concat();
    let outcome = f.queue.publish_each(&batch).await;
    assert_fails(outcome.result, &QUEUE_UNAVAILABLE);
    let expected = batch.iter().map(|message| message.key != "large");
    assert_eq!(outcome.is_confirmed, Vec::from_iter(expected));
    published.extend_from_slice(&batch[1..101]);

    let stored = f.state().await?.lag("g");
    let mut received = f.consume("g", stored.try_into()?).await?;
    received.retain(|delivery| delivery.message != large[0]);
    assert_received(&received, &published);
    Ok(())
}

async fn properties_reach_all_clients(f: &Fixture) -> Result<()> {
    let with = |properties| Fixture::new(format!("{}?{properties}", f.url), f.topic.clone());
    let mut published = f.publish(0..1, 1).await?;
    set_size_limit(f, "1024").await?;
    // The session is longer than the lease time.
    let own = with("compression.type=gzip&client.id=shop&session.timeout.ms=90000").await?;
    published.push(Message::new(&f.topic, "k", vec![0; 10_000]));
    own.queue.publish(&published[1..]).await?;
    let mut member = own.subscribe("g").await?;
    assert_received(&receive(&mut *member, 2).await?, &published);

    let admin: AdminClient<DefaultClientContext> = other_client()?.create()?;
    let id = format!("{}:g", f.topic);
    let list = admin.inner().fetch_group_list(Some(&id), WAIT)?;
    assert_eq!(list.groups()[0].members()[0].client_id(), "shop");
    member.close().await;
    own.queue.close().await;
    Ok(())
}

/// A broker that is just becoming the leader of a partition can refuse one batch and accept the next.
async fn a_refused_batch_is_sent_again_after_a_later_one_succeeds(f: &Fixture) -> Result<()> {
    let mock = MockCluster::new(1)?;
    mock.create_topic(&f.topic, 1, 1)?;
    let refusal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION;
    mock.request_errors(RDKafkaApiKey::Produce, &[refusal]);

    // Each message is a batch of its own, and both are under way before the first answer.
    mock.broker_round_trip_time(1, Duration::from_millis(50))?;
    let url = format!("kafka://{}?batch.num.messages=1", mock.bootstrap_servers());
    let own = Fixture::new(url, f.topic.clone()).await?;
    let published = own.publish(0..2, 2).await?;

    assert_received(&own.queue.read(&f.topic, 0, 0).await?, &published);
    own.queue.close().await;
    Ok(())
}

async fn an_upgraded_service_needs_no_rights_for_claims(f: &Fixture) -> Result<()> {
    let mock = MockCluster::new(1)?;
    mock.create_topic(&f.topic, 1, 1)?;
    let denied = RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED;
    mock.topic_error("catena-ns", denied)?;
    let url = format!("kafka://{}", mock.bootstrap_servers());
    let restricted = Fixture::new(url, f.topic.clone()).await?;
    let service = Service::upgraded("shop").await?;
    let own = service.in_namespace(&restricted, "production").await?;
    own.publish(0..1, 1).await?;
    let error = catena_queue::namespace::Claims::read(&*restricted.queue).await;
    let error = error.expect_err("the user has no rights");
    assert!(error.message().contains("topic catena-ns"), "{error:?}");
    restricted.queue.close().await;
    Ok(())
}

async fn topics_get_up_to_three_copies_and_weaker_ones_are_found(f: &Fixture) -> Result<()> {
    let admin: AdminClient<DefaultClientContext> = other_client()?.create()?;
    let create = async |suffix: &str| {
        let topic = format!("{}-{suffix}", f.topic);
        f.queue.publish(&[Message::new(&topic, "k", "")]).await?;
        let copies = wait_until("the topic is known", WAIT, async || {
            let metadata = admin.inner().fetch_metadata(Some(&topic), WAIT).ok()?;
            Some(
                metadata
                    .topics()
                    .first()?
                    .partitions()
                    .first()?
                    .replicas()
                    .len(),
            )
        });
        let copies = copies.await?;
        anyhow::Ok((topic, copies))
    };
    let until_found = async |topic: &str, expected: &[Weakness]| {
        wait_until(&format!("{topic} has {expected:?}"), WAIT, async || {
            let weak = f.queue.weak_topics().await.ok()?;
            let own = weak.iter().filter(|(name, _)| name == topic);
            own.map(|(_, weakness)| weakness).eq(expected).then_some(())
        })
        .await
    };
    let (first, copies) = create("first").await?;
    assert_eq!(copies, 1);
    let kafka = broker()?;
    let _brokers = tokio::try_join!(kafka.add_broker(2), kafka.add_broker(3))?;
    let (second, copies) = create("second").await?;
    assert_eq!(copies, 3);
    until_found(&first, &[Weakness::FewCopies]).await?;
    until_found(&second, &[]).await?;

    set_setting(&second, "min.insync.replicas", "1").await?;
    set_setting(&second, "unclean.leader.election.enable", "true").await?;
    set_setting(&second, "retention.ms", "3600000").await?;
    let all = [
        Weakness::ConfirmedByOneCopy,
        Weakness::UncleanElection,
        Weakness::DeletesMessages,
    ];
    until_found(&second, &all).await
}

async fn another_cluster_is_used_only_after_the_printed_command(f: &Fixture) -> Result<()> {
    const PREFIX: &str = "/databases/v1/default/shop.queue/";
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await?;
    let kv = store.members[0].embedded().context("it is embedded")?;
    let keys = DatabaseKeys::new(kv.clone(), "default", "shop.queue");
    let start = |queue: Arc<dyn Queue>| {
        IdentityGuard::for_kafka(keys.clone(), "--queue-url", move || {
            let queue = queue.clone();
            Box::pin(async move { queue.cluster_id().await })
        })
    };
    let until_admitted = async |guard: &IdentityGuard| {
        let admit = async || guard.admission().admit().await.ok();
        wait_until("the cluster is admitted", WAIT, admit).await
    };
    // An instance of 0.3.0 runs. It refuses to serve beside keys that are not below its identity.
    let lease = kv.lease_grant(request::grant(600)).await?.id;
    let claim = request::put(format!("{PREFIX}kafka/{lease:x}"), "");
    kv.put(PutRequest { lease, ..claim }).await?;
    let first = start(f.queue.clone());
    until_admitted(&first).await?;
    let count = async |prefix| anyhow::Ok(kv.range(request::get_prefix(prefix)).await?.count);
    assert_eq!(count(PREFIX.to_owned()).await?, 3);
    assert_eq!(count(format!("{PREFIX}kafka/")).await?, 3);
    kv.lease_revoke(lease).await?;
    first.release().await;

    // While its brokers are down, an instance is ready, but does not use the queue.
    let mock = MockCluster::new(1)?;
    mock.broker_down(1)?;
    let other = connect(&format!("kafka://{}", mock.bootstrap_servers()), |_| ()).await?;
    let second = start(other.clone());
    assert!(second.admission().admit().await.is_err());
    assert_eq!(second.admission().check(), Ok(()));
    mock.broker_up(1)?;
    let refusal = async || second.admission().check().err();
    let refusal = wait_until("the other cluster is refused", WAIT, refusal).await?;
    let command = refusal.split_once("catena ctl database use shop.queue ");
    let identity = command.and_then(|(_, rest)| rest.split(' ').next());
    keys.replace(identity.context("no command")?).await?;
    until_admitted(&second).await?;
    second.release().await;
    other.close().await;
    Ok(())
}
