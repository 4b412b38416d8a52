//! Queries that go to several collectors.

use std::{collections::BTreeMap, future::pending, time::Duration};

use catena_app::App;
use catena_exporter::CollectorClient;
use catena_middleware::{Error, Result, reasons};
use catena_registry::{Instance, channel::ChannelOptions};
use catena_util::task::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Client, Files, cause, report_gap};

/// A collector that takes longer for a query must answer a probe in time. So a slow search is awaited,
/// and a lost machine is not.
const PROBE_AFTER: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a new client looks whether the registry has named the collectors.
const DISCOVERY_PAUSE: Duration = Duration::from_millis(5);

/// The most clients that keep their connections. Collectors that restart can change their addresses.
const CLIENTS_MAX: usize = 16;

/// What the clones of a [`Client`] share to reach particular collectors.
pub(super) struct FanOut {
    files: Files,
    options: ChannelOptions,
    clients: Mutex<Vec<(Vec<Instance>, CollectorClient)>>,
}

impl FanOut {
    pub(super) fn new(app: &App) -> Self {
        Self {
            files: Files::new(app),
            options: app.channel_options(),
            clients: Mutex::default(),
        }
    }

    fn client(&self, instances: &[Instance]) -> CollectorClient {
        let mut clients = self.clients.lock();
        if let Some((_, client)) = clients.iter().find(|(known, _)| known == instances) {
            return client.clone();
        }
        let client = CollectorClient::of(instances.to_vec(), self.options.clone());
        clients.insert(0, (instances.to_vec(), client.clone()));
        clients.truncate(CLIENTS_MAX);
        client
    }
}

impl Client {
    /// Asks each registered collector, and returns its id with its answer.
    pub(crate) async fn ask_each<T: Send, F>(
        &self,
        deadline: Instant,
        query: impl Fn(Self) -> F + Sync,
    ) -> Result<Vec<(String, Result<T>)>>
    where
        F: Future<Output = Result<T>> + Send,
    {
        let instances = timeout_at(deadline, self.instances())
            .await
            .map_err(|_| no_answer())??;
        let query = &query;
        let asked = instances.into_iter().map(|instance| async move {
            let answer =
                timeout_at(deadline, self.ask(std::slice::from_ref(&instance), query)).await;
            (
                instance.id.to_string(),
                answer.unwrap_or_else(|_| Err(no_answer())),
            )
        });
        Ok(join_all(asked).await)
    }

    /// Asks one collector for each file, and reports the files without an answer as gaps. Fails if no
    /// collector has a result, or if a search exceeds its time limit.
    pub(crate) async fn ask_all<T: Send, F>(
        &self,
        query: impl Fn(Self) -> F + Sync,
    ) -> Result<Vec<T>>
    where
        F: Future<Output = Result<T>> + Send,
    {
        let (instances, files) = tokio::join!(self.instances(), self.fan_out.files.by_collector());
        let instances = instances?;
        for id in absent(&instances, &files) {
            report_gap(format!(
                "the data of collector {id} is missing: it is not running"
            ));
        }

        let groups = by_file(&instances, &files);
        if groups.len() <= 1 {
            return Ok(vec![query(self.clone()).await?]);
        }

        let results = join_all(groups.iter().map(|group| self.ask(group, &query))).await;
        let (mut answers, mut lack, mut failure) = (Vec::new(), None, None);
        for (group, result) in groups.iter().zip(results) {
            match result {
                Ok(answer) => answers.push(answer),
                Err(error) if error.is(&reasons::DEADLINE_EXCEEDED) => return Err(error),
                Err(error) if error.is(&reasons::NOT_FOUND) || error.is(&reasons::BAD_REQUEST) => {
                    lack = Some(error)
                }
                Err(error) => {
                    report_gap(format!(
                        "the data of collector {} is missing: {}",
                        group[0].id,
                        cause(&error)
                    ));
                    failure = Some(error);
                }
            }
        }

        match lack.or(failure) {
            Some(error) if answers.is_empty() => Err(error),
            _ => Ok(answers),
        }
    }

    /// Asks any one of these instances.
    async fn ask<T, F>(&self, instances: &[Instance], query: &impl Fn(Self) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut client = self.clone();
        client.collector = self.fan_out.client(instances);
        let hangs = async {
            sleep(PROBE_AFTER).await;
            if timeout(PROBE_TIMEOUT, client.probe()).await.is_ok() {
                pending::<()>().await;
            }
        };
        tokio::select! {
            answer = query(client.clone()) => answer,
            () = hangs => Err(no_answer()),
        }
    }

    /// The registered collectors, by their ids. If there is none, the probe has the reason.
    async fn instances(&self) -> Result<Vec<Instance>> {
        let discovered = async {
            while self.collector.instances().is_empty() {
                sleep(DISCOVERY_PAUSE).await;
            }
        };
        let probed = tokio::select! {
            biased;
            () = discovered => Ok(()),
            probed = self.probe() => probed,
        };

        let mut instances = self.collector.instances();
        instances.sort_by(|a, b| a.id.cmp(&b.id));
        match instances.is_empty() {
            true => probed.and(Err(no_answer())),
            false => Ok(instances),
        }
    }
}

fn no_answer() -> Error {
    Error::of(&reasons::UNAVAILABLE).with_message("no answer in time")
}

/// One collector for each file that no registered collector has.
fn absent<'a>(instances: &[Instance], files: &'a BTreeMap<String, u64>) -> Vec<&'a String> {
    let mut owners = BTreeMap::from_iter(files.iter().map(|(id, file)| (file, id)));
    for file in instances.iter().filter_map(|it| files.get(&*it.id)) {
        owners.remove(file);
    }
    owners.into_values().collect()
}

/// Groups the collectors that share a file.
fn by_file(instances: &[Instance], files: &BTreeMap<String, u64>) -> Vec<Vec<Instance>> {
    let host = |instance: &Instance| instance.endpoints.first().map(|it| it.host.clone());
    let mut groups = BTreeMap::<_, Vec<Instance>>::new();
    for instance in instances {
        groups
            .entry((host(instance), files.get(&*instance.id)))
            .or_default()
            .push(instance.clone());
    }
    groups.into_values().collect()
}
