//! The same random requests to Nacos and to Catena, over gRPC. `NACOS_SEED` selects other requests.
//!
//! Both servers apply changes to their lists with a delay, so the response to a read is compared until
//! it is the same. So are the last pushes to a subscriber of all services.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use framework::{NacosClient, Tool, eventually, http_request, programs::NacosServer};
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use serde_json::{Value, json};
use tokio::{sync::watch, task::JoinSet};

use crate::{
    cluster::{Cluster, PASSWORD, USER},
    messages, open_api,
};

const STEPS: usize = 300;
const CONNECTIONS: usize = 3;

/// Pushes and lists of services are compared after this many steps, because Nacos delays each push.
const CHECK_INTERVAL: usize = 30;

const NAMESPACES: [&str; 2] = ["public", "Dev"];
const GROUPS: [&str; 2] = ["DEFAULT_GROUP", "Shop"];
const SERVICES: [&str; 3] = ["orders", "Orders", "providers:demo.Greeter::"];

/// Time limit for the lists to agree, on a busy machine.
pub(crate) const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// The MD5 digest of `rate: 1`.
const FIRST_MD5: &str = "75404dfe019838a5131426180a0ec77d";

/// A connection to each server.
struct Pair {
    nacos: NacosClient,
    catena: NacosClient,
}

impl Pair {
    async fn connect(token: &str) -> Result<Self> {
        let nacos = NacosClient::connect(
            NacosServer::GRPC,
            json!({"source": "sdk", "module": "naming"}),
        )
        .await?;
        let mut catena = NacosClient::connect(
            "127.0.0.1:9848",
            json!({"source": "sdk", "module": "naming"}),
        )
        .await?;
        catena.token = Some(token.to_owned());
        Ok(Self { nacos, catena })
    }

    async fn compare(&self, kind: &str, request: &Value) -> Result<()> {
        let nacos = self.nacos.call(kind, request.clone()).await?;
        let catena = self.catena.call(kind, request.clone()).await?;
        messages::check(&nacos, &catena).with_context(|| format!("{kind} {request}"))
    }

    async fn compare_push_of_a_document(mut self) -> Result<()> {
        let document = json!({"tenant": "Dev", "group": "Shop", "dataId": "pushed", "md5": "", "content": "a"});
        let listen = json!({"listen": true, "configListenContexts": [document]});
        self.compare("ConfigBatchListen", &listen).await?;
        self.compare("ConfigPublish", &document).await?;
        let is_change = |push: &Value| push["kind"] == "ConfigChangeNotifyRequest";
        let nacos = self.nacos.push(is_change).await?;
        messages::check(&nacos, &self.catena.push(is_change).await?)
    }

    /// Of the services that Nacos lists, Catena lists those that have instances.
    async fn compare_services(&self, namespace: &str, group: &str) -> Result<()> {
        let request =
            json!({"namespace": namespace, "groupName": group, "pageNo": 1, "pageSize": 100});
        let list = async |client: &NacosClient| -> Result<BTreeSet<&str>> {
            let response = client.ok("ServiceList", request.clone()).await?;
            let names = response["serviceNames"].as_array().context("names")?;
            Ok(SERVICES
                .into_iter()
                .filter(|name| names.contains(&json!(name)))
                .collect())
        };

        let (nacos, catena) = (list(&self.nacos).await?, list(&self.catena).await?);
        ensure!(
            catena.is_subset(&nacos),
            "{request}: {catena:?}, but in Nacos {nacos:?}"
        );

        for name in nacos.difference(&catena) {
            let query = json!({"namespace": namespace, "groupName": group, "serviceName": name});
            let found = &self.nacos.ok("ServiceQuery", query).await?["serviceInfo"];
            ensure!(found["hosts"] == json!([]), "Catena does not list {found}");
        }
        Ok(())
    }
}

/// The last push of each service that has instances.
type Pushed = watch::Sender<BTreeMap<String, Value>>;

/// Subscribes to all services of a namespace. The returned future records the pushes.
async fn subscribe(
    mut client: NacosClient,
    namespace: &'static str,
    pushed: Pushed,
) -> Result<impl Future<Output = ()>> {
    for group in GROUPS {
        for name in SERVICES {
            let request = json!({"namespace": namespace, "groupName": group, "serviceName": name, "subscribe": true});
            client.ok("SubscribeService", request).await?;
        }
    }

    let record = move |push: &Value| {
        let info = &push["serviceInfo"];
        let service = format!("{namespace} {} {}", info["groupName"], info["name"]);
        pushed.send_modify(|pushed| match info["hosts"][0].is_null() {
            true => drop(pushed.remove(&service)),
            false => drop(pushed.insert(service, push.clone())),
        });
        true
    };
    Ok(async move { while client.push(&record).await.is_ok() {} })
}

pub(crate) async fn same_responses_as_nacos(java: Tool) -> Result<()> {
    let seed = env::var("NACOS_SEED").map_or(Ok(1), |text| text.parse())?;
    let mut rng = SmallRng::seed_from_u64(seed);
    let _nacos = NacosServer::start(&java).await?;
    let cluster = Cluster::start(1).await?;
    let login = format!("/nacos/v1/auth/users/login?username={USER}&password={PASSWORD}");
    let login = http_request(&Cluster::address(0), "POST", &login, "").await?;
    let login: Value = serde_json::from_str(&login.body)?;
    let token = login["accessToken"].as_str().context("a token")?;
    open_api::compare(token, cluster.dir.path()).await?;

    Pair::connect(token)
        .await?
        .compare_push_of_a_document()
        .await?;

    let mut pairs = Vec::new();
    for _ in 0..CONNECTIONS {
        pairs.push(Pair::connect(token).await?);
    }

    let (from_nacos, from_catena) = (Pushed::default(), Pushed::default());
    let mut subscribers = JoinSet::new();
    for namespace in NAMESPACES {
        let Pair { nacos, catena } = Pair::connect(token).await?;
        subscribers.spawn(subscribe(nacos, namespace, from_nacos.clone()).await?);
        subscribers.spawn(subscribe(catena, namespace, from_catena.clone()).await?);
    }

    let mut has_pushes = false;
    for step in 1..=STEPS {
        let index = rng.random_range(0..CONNECTIONS);
        if rng.random_ratio(1, 25) {
            pairs[index] = Pair::connect(token).await?;
        }

        let ((kind, change), reads) = match rng.random() {
            true => change_of_instances(&mut rng, index),
            false => change_of_document(&mut rng),
        };
        let compared = async {
            pairs[index].compare(kind, &change).await?;
            for (kind, read) in &reads {
                eventually("the same response", AGREEMENT_TIMEOUT, async || {
                    pairs[index].compare(kind, read).await
                })
                .await?;
            }

            if step % CHECK_INTERVAL == 0 {
                eventually(
                    "the same pushes and services",
                    AGREEMENT_TIMEOUT,
                    async || {
                        let (nacos, catena) =
                            (from_nacos.borrow().clone(), from_catena.borrow().clone());
                        ensure!(
                            nacos.keys().eq(catena.keys()),
                            " Nacos: {nacos:?}\nCatena: {catena:?}"
                        );
                        messages::check(&json!(nacos), &json!(catena))?;

                        for namespace in NAMESPACES {
                            for group in GROUPS {
                                pairs[index].compare_services(namespace, group).await?;
                            }
                        }
                        Ok(())
                    },
                )
                .await?;
                has_pushes |= !from_nacos.borrow().is_empty();
            }
            anyhow::Ok(())
        };

        compared
            .await
            .with_context(|| format!("seed {seed}, step {step}: {kind} {change}"))?;
    }
    ensure!(has_pushes, "no push was compared");
    Ok(())
}

/// The type of a request, and its JSON.
type Request = (&'static str, Value);

fn pick<T: Copy>(rng: &mut SmallRng, values: &[T]) -> T {
    *values.choose(rng).expect("there are values")
}

/// A change, and the reads that show its effect. Each connection has its own address.
fn change_of_instances(rng: &mut SmallRng, connection: usize) -> (Request, [Request; 2]) {
    let instance = |rng: &mut SmallRng, port: u16| {
        json!({
            "ip": format!("10.0.0.{connection}"),
            "port": port,
            "weight": pick(rng, &[1.0, 0.333, 0.0, 250.0]),
            "healthy": rng.random_ratio(4, 5),
            "enabled": rng.random_ratio(4, 5),
            "ephemeral": true,
            "clusterName": pick(rng, &["DEFAULT", "East"]),
            "metadata": pick(rng, &[&json!({}), &json!({"version": "2", "a": ""})]),
        })
    };

    let place = json!({
        "namespace": pick(rng, &NAMESPACES),
        "groupName": pick(rng, &GROUPS),
        "serviceName": pick(rng, &SERVICES),
    });
    let (mut change, mut query) = (place.clone(), place);

    let (kind, action) = pick(
        rng,
        &[
            ("Instance", "registerInstance"),
            ("Instance", "deregisterInstance"),
            ("BatchInstance", "batchRegisterInstance"),
        ],
    );

    change["type"] = action.into();
    change["instance"] = instance(rng, 1);
    change["instances"] = (1..=rng.random_range(1..4))
        .map(|port| instance(rng, port))
        .collect();

    let all = query.clone();
    query["cluster"] = pick(rng, &["", "East", "East,DEFAULT"]).into();
    query["healthyOnly"] = rng.random::<bool>().into();
    (
        (kind, change),
        [("ServiceQuery", all), ("ServiceQuery", query)],
    )
}

fn change_of_document(rng: &mut SmallRng) -> (Request, [Request; 2]) {
    let document = json!({
        "tenant": pick(rng, &NAMESPACES),
        "group": pick(rng, &GROUPS),
        "dataId": pick(rng, &["a.yaml", "com.example:B"]),
    });
    let (mut change, mut listened) = (document.clone(), document.clone());
    change["content"] = pick(rng, &["rate: 1", "rate: 2\r\n", "名: 值"]).into();
    change["casMd5"] = pick(rng, &["", "", "0", FIRST_MD5]).into();
    change["additionMap"] = json!({"type": "yaml"});
    listened["md5"] = pick(rng, &["", FIRST_MD5]).into();

    let listen = json!({"listen": true, "configListenContexts": [listened]});
    let kind = pick(rng, &["ConfigPublish", "ConfigPublish", "ConfigRemove"]);
    (
        (kind, change),
        [("ConfigQuery", document), ("ConfigBatchListen", listen)],
    )
}
