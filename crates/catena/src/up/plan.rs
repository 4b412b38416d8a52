//! The plan of a local cluster: its processes, their ports and files, and whether they can be
//! started.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use catena_runtime::{Disk, SystemDisk};

use super::{
    UpOptions,
    certificate::DevelopmentCertificate,
    engine,
    ports::{FIRST_PORT_FILE, member_ports, original_first_port},
    services,
    spec::{MemberSpec, ProcessSpec, ServiceSpec, StoreKind},
    store_tls::StoreTls,
};
use crate::{
    config::syntax,
    local::{Address, Mode, ServicePorts},
    modules,
};

const DEFAULT_MEMBERS: u8 = 3;

/// The most members of a cluster.
pub(super) const MEMBERS_MAX: u8 = 7;

/// Directory below the data directory for members of a real etcd, because Catena cannot read their
/// data.
pub(super) const REAL_ETCD_DIR: &str = "real-etcd";

/// File in the data directory with the number of members that the cluster was created with.
const MEMBER_COUNT_FILE: &str = "members";

/// Directory below the data directory for the certificate of the gateways.
const TLS_DIR: &str = "tls";

/// Time for a member to transfer its leadership and stop, and for the steps of a shutdown other than
/// `--stop-timeout`.
const OTHER_STOP_TIME: Duration = Duration::from_secs(15);

/// Everything that `catena up` starts.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) data_dir: PathBuf,
    /// Store members: Catena's, or with `--etcd PATH` those of a real etcd.
    pub(super) members: Vec<MemberSpec>,
    /// Services: with Catena's members, the service at an index runs in the process of the member
    /// at that index; otherwise each has its own process.
    pub(super) services: Vec<ServiceSpec>,
    pub(super) store: StoreKind,
    pub(super) store_tls: Option<StoreTls>,
    /// A remark about the ports, for the user.
    pub(super) note: Option<String>,
    /// Whether the data directory already holds a cluster.
    pub(super) is_existing: bool,
    pub(super) service_ports: ServicePorts,
}

impl Plan {
    /// Plans the number of members that the user asked for, or that the data directory holds.
    pub(super) fn new(options: &UpOptions) -> Result<Self> {
        let store = options
            .etcd
            .as_deref()
            .map_or(Ok(StoreKind::Catena), parse_store)?;
        let data_dir = match store {
            StoreKind::Etcd(_) => options.data_dir.join(REAL_ETCD_DIR),
            StoreKind::Catena | StoreKind::External(_) => options.data_dir.clone(),
        };
        let existing = match store {
            StoreKind::External(_) => None,
            StoreKind::Catena | StoreKind::Etcd(_) => read_member_count(&data_dir)?,
        };

        let count = match (existing, options.members) {
            (Some(existing), Some(requested)) if existing != requested => bail!(
                "{} holds a cluster of {existing} members: leave out --members, or choose another --data-dir for a cluster of {requested}",
                data_dir.display()
            ),
            (Some(existing), _) => existing,
            (None, requested) => requested.unwrap_or(DEFAULT_MEMBERS),
        };

        let store_tls = match store {
            StoreKind::Catena => StoreTls::plan(&data_dir, options.store_tls, existing.is_some())?,
            StoreKind::Etcd(_) | StoreKind::External(_) => None,
        };
        let (members, note) = match store {
            StoreKind::External(_) => (Vec::new(), None),
            StoreKind::Catena | StoreKind::Etcd(_) => {
                members(options, count, &data_dir, &store, store_tls.as_ref())?
            }
        };
        check_first_port(&members, &data_dir)?;

        let (services, service_ports) = services(options, &members, count, &data_dir)?;
        Ok(Self {
            data_dir,
            members,
            services,
            store,
            store_tls,
            note,
            is_existing: existing.is_some(),
            service_ports,
        })
    }

    /// The endpoints of the store, as clients need them.
    pub(super) fn endpoints(&self) -> String {
        match &self.store {
            StoreKind::External(endpoints) => endpoints.clone(),
            StoreKind::Catena | StoreKind::Etcd(_) => {
                let urls = self.members.iter().map(MemberSpec::client_url);
                urls.collect::<Vec<_>>().join(",")
            }
        }
    }

    /// All processes to keep running.
    pub(super) fn processes(&self) -> Vec<ProcessSpec> {
        let mut processes: Vec<ProcessSpec> = self
            .members
            .iter()
            .enumerate()
            .map(|(index, member)| self.member_process(member, self.services.get(index)))
            .collect();

        if self.store != StoreKind::Catena {
            let endpoints = self.endpoints();
            processes.extend(self.services.iter().map(|services| {
                let mut args = services.args();
                args.push(format!("--endpoints={endpoints}"));
                ProcessSpec {
                    name: services.name.clone(),
                    program: None,
                    args,
                    log: services.log.clone(),
                    member_dir: None,
                    has_services: true,
                    stop_timeout: self.stop_timeout(),
                }
            }));
        }
        processes
    }

    fn member_process(&self, member: &MemberSpec, services: Option<&ServiceSpec>) -> ProcessSpec {
        let (program, mut args) = match (&self.store, services) {
            (StoreKind::Etcd(program), _) => (Some(program.clone()), Vec::new()),
            (StoreKind::Catena | StoreKind::External(_), Some(services)) => {
                let mut args = services.args();
                args.push("--registry=embedded".to_owned());
                (None, args)
            }
            (StoreKind::Catena | StoreKind::External(_), None) => (None, vec!["server".to_owned()]),
        };

        args.extend(member.flags.iter().cloned());
        ProcessSpec {
            name: member.name.clone(),
            program,
            args,
            log: member.log.clone(),
            member_dir: Some(member.data_dir.clone()),
            has_services: self.store == StoreKind::Catena && services.is_some(),
            stop_timeout: self.stop_timeout(),
        }
    }

    /// The time for the services to shut down, or for a member to stop.
    pub(super) fn stop_timeout(&self) -> Duration {
        let services = self.services.first();
        let of_streams = services.map(|services| services.values.text("stop-timeout"));
        let of_streams = of_streams.and_then(|text| catena_text::duration(text).ok());
        of_streams.unwrap_or_default() + OTHER_STOP_TIME
    }

    /// Checks that every port is free and has only one use, before anything is started.
    pub(super) fn check_ports(&self) -> Result<()> {
        let ports = self.ports();
        let flags = modules::local()
            .iter()
            .filter_map(|module| module.port_flag());
        let flags = flags.fold("--first-port".to_owned(), |flags, flag| {
            format!("{flags}, --{}", flag.name)
        });

        let shared = shared_ports(&ports);
        ensure!(
            shared.is_empty(),
            "nothing was started:\n  {}\nChoose other ports with {flags}.",
            shared.join("\n  ")
        );

        let mut unavailable = Vec::new();
        for (address, usage) in ports {
            let port = address.port;
            if let Err(error) = catena_util::platform::listen_alone(&address.to_string()) {
                unavailable.push(match error.kind() {
                    io::ErrorKind::AddrInUse => format!("port {port} ({usage}) is in use"),
                    _ => format!("port {port} ({usage}): {error}"),
                });
            }
        }

        ensure!(
            unavailable.is_empty(),
            "nothing was started:\n  {}\nStop the programs that use these ports (perhaps another `catena up`, or etcd), or choose other ports with {flags}.",
            unavailable.join("\n  ")
        );
        Ok(())
    }

    /// Every planned port with its use, such as `infra1, clients`.
    fn ports(&self) -> Vec<(Address, String)> {
        let local = |port| Address {
            host: "127.0.0.1".to_owned(),
            port,
        };
        let members = self.members.iter().flat_map(|member| {
            let name = &member.name;
            [
                (local(member.client_port), format!("{name}, clients")),
                (local(member.peer_port), format!("{name}, peers")),
            ]
        });

        let services = self
            .services
            .iter()
            .enumerate()
            .flat_map(|(index, services)| {
                let name = match self.store {
                    StoreKind::Catena => &self.members[index].name,
                    StoreKind::Etcd(_) | StoreKind::External(_) => &services.name,
                };
                let addresses = services
                    .addresses
                    .iter()
                    .zip(modules::started(&services.values));

                let nacos = services.nacos_addresses().into_iter();
                let nacos =
                    nacos.map(move |address| (address, format!("{name}, --gateway-nacos-listen")));
                let addresses = addresses.map(move |(address, module)| {
                    (
                        address.clone(),
                        format!("{name}, {}", module.title().to_lowercase()),
                    )
                });
                let admin = services.admin_address();
                let admin =
                    admin.map(|address| (address, format!("{name}, --gateway-admin-listen")));
                addresses.chain(admin).chain(nacos)
            });
        members.chain(services).collect()
    }

    /// Creates the data directory, with the number of members and the certificates.
    /// If no member has data, also records the first port and creates their directories; see
    /// [`ProcessSpec::cluster_state`].
    pub(super) fn prepare(&self) -> Result<()> {
        let dir = self.data_dir.display();
        fs::create_dir_all(&self.data_dir).with_context(|| format!("cannot create {dir}"))?;

        // First, because a cluster without these files counts as one without TLS.
        if let Some(tls) = &self.store_tls {
            tls.prepare(&self.endpoints())?;
        }
        if !self.is_existing && !self.members.is_empty() {
            let count = format!("{}\n", self.members.len());
            fs::write(self.data_dir.join(MEMBER_COUNT_FILE), count)
                .with_context(|| format!("cannot write to {dir}"))?;
        }

        if let Some(first) = self.members.first()
            && !self.members.iter().any(MemberSpec::has_data)
        {
            let port = format!("{}\n", first.client_port);
            fs::write(self.data_dir.join(FIRST_PORT_FILE), port)
                .with_context(|| format!("cannot write to {dir}"))?;
            for MemberSpec { data_dir, .. } in &self.members {
                let created = SystemDisk.create_dir_all(data_dir);
                created.with_context(|| format!("cannot create {}", data_dir.display()))?;
            }
        }

        // All gateways have the same certificate.
        let mut services = self.services.iter();
        if let Some(certificate) = services.find_map(|services| services.certificate.as_ref()) {
            certificate.prepare()?;
        }
        Ok(())
    }
}

/// Refuses to move a cluster to other ports. A single member has no peers, so it can move.
fn check_first_port(members: &[MemberSpec], data_dir: &Path) -> Result<()> {
    if let [first, _, ..] = members
        && members.iter().any(MemberSpec::has_data)
        && let Some(port) = original_first_port(data_dir, &first.log)
    {
        ensure!(
            port == first.client_port,
            "the cluster in {} cannot change its ports, because its members store each other's addresses: use --first-port {port}, or choose another --data-dir for a new cluster",
            data_dir.display()
        );
    }
    Ok(())
}

/// Describes the ports that have more than one use. Port 0 means any free port, so any number of
/// services can have it.
fn shared_ports(ports: &[(Address, String)]) -> Vec<String> {
    let mut uses: BTreeMap<u16, Vec<String>> = BTreeMap::new();
    for (address, usage) in ports.iter().filter(|(address, _)| address.port != 0) {
        uses.entry(address.port)
            .or_default()
            .push(format!("({usage})"));
    }
    uses.retain(|_, uses| uses.len() > 1);
    let describe = |(port, uses): (&u16, &Vec<String>)| {
        format!("port {port} is planned for {}", uses.join(" and "))
    };
    uses.iter().map(describe).collect()
}

/// The number of members of the cluster in `data_dir`, if there is one.
fn read_member_count(data_dir: &Path) -> Result<Option<u8>> {
    let path = data_dir.join(MEMBER_COUNT_FILE);
    match fs::read_to_string(&path) {
        Ok(text) => {
            let count = text.trim().parse::<u8>().ok();
            let count = count.filter(|count| (1..=MEMBERS_MAX).contains(count));
            count.map(Some).with_context(|| {
                format!(
                    "{} must contain the number of members, from 1 to {MEMBERS_MAX}, but contains {text:?}",
                    path.display()
                )
            })
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// The members, and a remark if some ports are unusual.
fn members(
    options: &UpOptions,
    count: u8,
    data_dir: &Path,
    store: &StoreKind,
    tls: Option<&StoreTls>,
) -> Result<(Vec<MemberSpec>, Option<String>)> {
    let (ports, note) = member_ports(options.first_port, count)?;
    let mut members: Vec<MemberSpec> = ports
        .into_iter()
        .zip(1..)
        .map(|(port, number)| MemberSpec {
            name: format!("infra{number}"),
            scheme: tls.map_or("http", |_| "https"),
            client_port: port,
            peer_port: port + 1,
            data_dir: data_dir.join(format!("infra{number}.etcd")),
            log: data_dir.join(format!("infra{number}.log")),
            flags: Vec::new(),
        })
        .collect();

    let cluster: Vec<String> = members
        .iter()
        .map(|member| format!("{}={}", member.name, member.peer_url()))
        .collect();
    for member in &mut members {
        member.flags = flags(member, &cluster.join(","));
        member
            .flags
            .extend(tls.into_iter().flat_map(StoreTls::flags));
        if *store == StoreKind::Catena {
            let audit = data_dir.join(format!("{}.audit", member.name));
            member
                .flags
                .push(format!("--audit-log-dir={}", audit.display()));
        }
    }

    if *store == StoreKind::Catena {
        engine::select(&mut members, options.storage_engine.as_deref(), data_dir)?;
    }
    Ok((members, note))
}

fn flags(member: &MemberSpec, cluster: &str) -> Vec<String> {
    vec![
        format!("--name={}", member.name),
        format!("--data-dir={}", member.data_dir.display()),
        format!("--listen-client-urls={}", member.client_url()),
        format!("--advertise-client-urls={}", member.client_url()),
        format!("--listen-peer-urls={}", member.peer_url()),
        format!("--initial-advertise-peer-urls={}", member.peer_url()),
        format!("--initial-cluster={cluster}"),
        "--initial-cluster-token=catena-up".to_owned(),
    ]
}

/// The services of `count` processes, and their ports.
fn services(
    options: &UpOptions,
    members: &[MemberSpec],
    count: u8,
    data_dir: &Path,
) -> Result<(Vec<ServiceSpec>, ServicePorts)> {
    let (mode, count) = match (options.members_only, members.is_empty()) {
        (true, _) => (Mode::MembersOnly, 0),
        (false, true) => (Mode::ServicesOnly, count),
        (false, false) => (Mode::Up, count),
    };
    let values = options.services.values(mode, data_dir)?;

    let store_ports = members
        .iter()
        .flat_map(|member| [member.client_port, member.peer_port]);
    let mut ports = ServicePorts::new(&values, count, store_ports.collect())?;
    let certificate = options
        .tls
        .then(|| DevelopmentCertificate::new(options.data_dir.join(TLS_DIR)));
    let services = services::plan(&values, count, &mut ports, certificate.as_ref(), data_dir)?;
    Ok((services, ports))
}

/// Parses `--etcd`: the path or name of a program, or endpoints.
fn parse_store(text: &str) -> Result<StoreKind> {
    let path = Path::new(text);
    if path.is_file() {
        return Ok(StoreKind::Etcd(path.to_owned()));
    }

    let named = |dir: PathBuf| Some(dir.join(text)).filter(|path| path.is_file());
    if !text.contains(['/', ':'])
        && let Some(found) =
            std::env::var_os("PATH").and_then(|dirs| std::env::split_paths(&dirs).find_map(named))
    {
        return Ok(StoreKind::Etcd(found));
    }

    let urls = syntax::parse_urls(text).map_err(|error| {
        anyhow!(
            "--etcd {}: found no such program, and cannot use it as a list of endpoints without users, such as http://127.0.0.1:2379: {error}",
            catena_text::without_user(text)
        )
    })?;
    let urls: Vec<String> = urls.iter().map(ToString::to_string).collect();
    Ok(StoreKind::External(urls.join(",")))
}
