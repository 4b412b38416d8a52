//! `etcdctl member`.

use catena_api::etcd::etcdserverpb::cluster_client::ClusterClient;
use catena_client::pb::{
    MemberAddRequest, MemberAddResponse, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};
use clap::Subcommand;

use super::{member_list, member_responses::MembershipChange};
use crate::{
    failure::Failure,
    globals::GlobalFlags,
    go_text::{parse_uint, quote},
    kv::is_serializable,
    output::{Format, print_bytes},
    session::{Session, send},
};

/// Arguments of `member`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// Add a member, and print the settings with which to start it
    Add {
        /// Name of the new member
        #[arg(value_name = "NAME")]
        name: Vec<String>,
        /// Peer URLs of the new member, separated by commas
        #[arg(long, default_value = "")]
        peer_urls: String,
        /// Add the member as a learner, which has no vote
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member
    Remove {
        /// Id of the member, in hexadecimal
        #[arg(value_name = "MEMBER")]
        id: Vec<String>,
    },
    /// Change the peer URLs of a member
    Update {
        /// Id of the member, in hexadecimal
        #[arg(value_name = "MEMBER")]
        id: Vec<String>,
        /// The new peer URLs, separated by commas
        #[arg(long, default_value = "")]
        peer_urls: String,
    },
    /// List all members: id, status, name, peer URLs, client URLs, and whether it is a learner
    List {
        /// Read the latest list (l), or that of one member (s)
        #[arg(long, default_value = "l", value_name = "l|s")]
        consistency: String,
    },
    /// Give a learner a vote
    Promote {
        /// Id of the member, in hexadecimal
        #[arg(value_name = "MEMBER")]
        id: Vec<String>,
    },
}

impl MemberCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        match self {
            Self::Add {
                name,
                peer_urls,
                learner,
            } => {
                let name = new_name(name)?;
                let request = MemberAddRequest {
                    peer_urls: urls(peer_urls)?,
                    is_learner: *learner,
                };
                add(&globals.connect().await?, request, name, peer_urls).await
            }
            Self::Remove { id } => remove(member_id(id)?, &globals.connect().await?).await,
            Self::Update { id, peer_urls } => {
                let request = MemberUpdateRequest {
                    id: member_id(id)?,
                    peer_urls: urls(peer_urls)?,
                };
                update(request, &globals.connect().await?).await
            }
            Self::List { consistency } => {
                let linearizable = !is_serializable(consistency)?;
                let session = globals.connect().await?;
                let members = session
                    .request(async |store| member_list(store, linearizable).await)
                    .await?;
                session.printer.print(&members)
            }
            Self::Promote { id } => promote(member_id(id)?, &globals.connect().await?).await,
        }
    }
}

async fn add(
    session: &Session,
    request: MemberAddRequest,
    name: &str,
    peer_urls: &str,
) -> Result<(), Failure> {
    let response = send!(session, ClusterClient<_>, member_add, request)?;
    session.printer.print(&response)?;
    match session.printer.format {
        Format::Simple => print_bytes(settings(&response, name, peer_urls).as_bytes()),
        _ => Ok(()),
    }
}

/// The settings with which the new member joins the cluster, as environment variables.
fn settings(response: &MemberAddResponse, name: &str, peer_urls: &str) -> String {
    let new_id = response.member.as_ref().map(|member| member.id);
    let cluster: Vec<_> = response
        .members
        .iter()
        .flat_map(|member| {
            let is_new = Some(member.id) == new_id;
            let name: &str = if is_new { name } else { &member.name };
            member
                .peer_urls
                .iter()
                .map(move |url| format!("{name}={url}"))
        })
        .collect();

    format!(
        "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        quote(name),
        quote(cluster.join(",")),
        quote(peer_urls)
    )
}

async fn remove(id: u64, session: &Session) -> Result<(), Failure> {
    let request = MemberRemoveRequest { id };
    let response = send!(session, ClusterClient<_>, member_remove, request)?;
    session.printer.print(&MembershipChange {
        change: "removed from",
        id,
        header: response.header,
        members: response.members,
    })
}

async fn update(request: MemberUpdateRequest, session: &Session) -> Result<(), Failure> {
    let response = send!(session, ClusterClient<_>, member_update, request.clone())?;
    session.printer.print(&MembershipChange {
        change: "updated in",
        id: request.id,
        header: response.header,
        members: response.members,
    })
}

async fn promote(id: u64, session: &Session) -> Result<(), Failure> {
    let request = MemberPromoteRequest { id };
    let response = send!(session, ClusterClient<_>, member_promote, request)?;
    session.printer.print(&MembershipChange {
        change: "promoted in",
        id,
        header: response.header,
        members: response.members,
    })
}

fn new_name(arguments: &[String]) -> Result<&str, Failure> {
    match arguments {
        [] => Err(Failure::arguments("member name not provided")),
        [name] => Ok(name),
        _ => {
            let urls = arguments
                .iter()
                .filter(|argument| argument.to_lowercase().starts_with("http"));
            let hints: String = urls
                .map(|url| format!(", did you mean --peer-urls={url}"))
                .collect();
            Err(Failure::arguments(format!("too many arguments{hints}")))
        }
    }
}

fn urls(peer_urls: &str) -> Result<Vec<String>, Failure> {
    match peer_urls {
        "" => Err(Failure::arguments("member peer urls not provided")),
        urls => Ok(urls.split(',').map(str::to_owned).collect()),
    }
}

fn member_id(arguments: &[String]) -> Result<u64, Failure> {
    let [id] = arguments else {
        return Err(Failure::arguments("member ID is not provided"));
    };
    parse_uint(id, 16).map_err(|error| {
        Failure::arguments(format!("bad member ID arg ({error}), expecting ID in Hex"))
    })
}
