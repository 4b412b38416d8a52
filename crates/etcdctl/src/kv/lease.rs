//! `etcdctl lease`.

use std::time::Duration;

use catena_api::errors;
use catena_client::{
    Kv,
    pb::{
        LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseTimeToLiveRequest,
        LeaseTimeToLiveResponse, ResponseHeader,
    },
    request,
};
use clap::Subcommand;
use prost::Message;
use tokio::time::{Instant, sleep};

use crate::{
    failure::Failure,
    globals::GlobalFlags,
    go_text::{parse_int, quote},
    output::{
        Acknowledgement, Format, Json, Object, RawJson, Response, Text, Unsupported, print_bytes,
    },
    session::Session,
};

/// The pause after a failed renewal.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `lease`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LeaseCommand {
    /// Create a lease
    Grant {
        /// Time to live, in seconds
        #[arg(value_name = "TTL")]
        ttl: Vec<String>,
    },
    /// Revoke a lease, which deletes its keys
    Revoke {
        /// Id of the lease, in hexadecimal
        #[arg(value_name = "LEASE")]
        id: Vec<String>,
    },
    /// Show the remaining time of a lease
    Timetolive {
        /// Id of the lease, in hexadecimal
        #[arg(value_name = "LEASE")]
        id: Vec<String>,
        /// Also show its keys
        #[arg(long)]
        keys: bool,
    },
    /// List all leases
    List,
    /// Renew a lease again and again, until it has expired or was revoked
    KeepAlive {
        /// Id of the lease, in hexadecimal
        #[arg(value_name = "LEASE")]
        id: Vec<String>,
        /// Renew the lease once
        #[arg(long)]
        once: bool,
    },
}

impl LeaseCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        match self {
            Self::Grant { ttl } => grant(ttl, globals).await,
            Self::Revoke { id } => revoke(id, globals).await,
            Self::Timetolive { id, keys } => time_to_live(id, *keys, globals).await,
            Self::List => {
                let session = globals.connect().await?;
                let response = session.request(async |store| store.leases().await).await;
                let response = response.map_err(|failure| failure.with_code(2))?;
                session.printer.print(&response)
            }
            Self::KeepAlive { id, once } => {
                let id = only_id(id, "lease keep-alive command needs lease ID as argument")?;
                let session = globals.connect().await?;
                match once {
                    true => keep_alive_once(id, &session).await,
                    false => keep_alive(id, &session).await,
                }
            }
        }
    }
}

async fn grant(ttl: &[String], globals: &GlobalFlags) -> Result<(), Failure> {
    let [ttl] = ttl else {
        return Err(Failure::arguments("lease grant command needs TTL argument"));
    };
    let ttl =
        parse_int(ttl, 10).map_err(|error| Failure::arguments(format!("bad TTL ({error})")))?;
    let session = globals.connect().await?;
    let response = session
        .request(async |store| store.lease_grant(request::grant(ttl)).await)
        .await
        .map_err(|failure| failure.within("failed to grant lease (", ")"))?;
    session.printer.print(&response)
}

async fn revoke(id: &[String], globals: &GlobalFlags) -> Result<(), Failure> {
    let id = only_id(id, "lease revoke command needs 1 argument")?;
    let session = globals.connect().await?;
    let response = session
        .request(async |store| store.lease_revoke(id).await)
        .await
        .map_err(|failure| failure.within("failed to revoke lease (", ")"))?;
    session.printer.print(&Acknowledgement {
        line: format!("lease {id:016x} revoked"),
        header: response.header,
    })
}

async fn time_to_live(id: &[String], keys: bool, globals: &GlobalFlags) -> Result<(), Failure> {
    let id = only_id(id, "lease timetolive command needs lease ID as argument")?;
    let session = globals.connect().await?;
    let request = LeaseTimeToLiveRequest { id, keys };
    let response = session
        .request(async |store| store.lease_time_to_live(request).await)
        .await
        .map_err(|failure| failure.with_code(2))?;
    session.printer.print(&TimeToLive { response, keys })
}

async fn keep_alive_once(id: i64, session: &Session) -> Result<(), Failure> {
    let response = session
        .request(async |store| store.lease_renew(id).await)
        .await
        .map_err(|failure| failure.with_code(2))?;
    if response.ttl <= 0 {
        return Err(Failure::connection(errors::LEASE_NOT_FOUND.text));
    }
    session.printer.print(&response)
}

/// Renews the lease three times per TTL, until the store no longer has it, or could not be reached
/// for the whole TTL.
async fn keep_alive(id: i64, session: &Session) -> Result<(), Failure> {
    let mut expiry = None;
    loop {
        let sent = Instant::now();
        match session
            .try_request(async |store| store.lease_renew(id).await)
            .await
        {
            Ok(response) if response.ttl <= 0 => break,
            Ok(response) => {
                let ttl = Duration::from_secs(response.ttl.unsigned_abs());
                expiry = Some(sent + ttl);
                session.printer.print(&response)?;
                sleep(ttl / 3).await;
            }
            Err(error) if !error.is_transient() => return Err(Failure::from(error).with_code(2)),
            Err(error) => match expiry {
                Some(expiry) if Instant::now() >= expiry => break,
                Some(_) => sleep(RETRY_PAUSE).await,
                None => return Err(Failure::from(error).with_code(2)),
            },
        }
    }

    match session.printer.format {
        Format::Simple => print_bytes(format!("lease {id:016x} expired or revoked.\n").as_bytes()),
        _ => Ok(()),
    }
}

fn only_id(arguments: &[String], missing: &str) -> Result<i64, Failure> {
    let [id] = arguments else {
        return Err(Failure::arguments(missing));
    };
    parse_int(id, 16).map_err(|error| {
        Failure::arguments(format!("bad lease ID arg ({error}), expecting ID in Hex"))
    })
}

/// An object with the fields of the header, as in responses of etcd's client about leases.
fn with_header(header: Option<ResponseHeader>) -> Object {
    Object::default().header_fields(&header.unwrap_or_default())
}

/// etcdctl prints only the header of these responses in the format `protobuf`.
fn header_only(header: Option<ResponseHeader>) -> Vec<u8> {
    header.unwrap_or_default().encode_to_vec()
}

impl Response for LeaseGrantResponse {
    fn simple(&self, text: &mut Text) {
        let (id, ttl) = (self.id, self.ttl);
        text.line(format!("lease {id:016x} granted with TTL({ttl}s)"));
    }

    fn json(&self, _hex: bool) -> String {
        with_header(self.header)
            .field("ID", self.id)
            .field("TTL", self.ttl)
            .field("Error", &self.error)
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        text.lease("ID", self.id);
        text.field("TTL", self.ttl);
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(header_only(self.header))
    }
}

impl Response for LeaseKeepAliveResponse {
    fn simple(&self, text: &mut Text) {
        let (id, ttl) = (self.id, self.ttl);
        text.line(format!("lease {id:016x} keepalived with TTL({ttl})"));
    }

    fn json(&self, _hex: bool) -> String {
        with_header(self.header)
            .field("ID", self.id)
            .field("TTL", self.ttl)
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        text.lease("ID", self.id);
        text.field("TTL", self.ttl);
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(header_only(self.header))
    }
}

impl Response for LeaseLeasesResponse {
    fn simple(&self, text: &mut Text) {
        text.line(format!("found {} leases", self.leases.len()));
        for lease in &self.leases {
            text.line(format!("{:016x}", lease.id));
        }
    }

    fn json(&self, _hex: bool) -> String {
        let leases = self.leases.iter();
        let leases: Vec<_> = leases
            .map(|lease| Object::default().field("id", lease.id).json())
            .collect();
        // Unlike other lists, an empty one is not `null`.
        let leases = RawJson(format!("[{}]", leases.join(",")));
        with_header(self.header).field("leases", leases).json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        self.leases
            .iter()
            .for_each(|lease| text.lease("ID", lease.id));
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(header_only(self.header))
    }
}

/// The response to `timetolive`.
struct TimeToLive {
    response: LeaseTimeToLiveResponse,
    keys: bool,
}

impl Response for TimeToLive {
    fn simple(&self, text: &mut Text) {
        let LeaseTimeToLiveResponse {
            id,
            ttl,
            granted_ttl,
            ..
        } = self.response;
        if granted_ttl == 0 && ttl == -1 {
            return text.line(format!("lease {id:016x} already expired"));
        }

        let line = format!("lease {id:016x} granted with TTL({granted_ttl}s), remaining({ttl}s)");
        let mut line = line.into_bytes();
        if self.keys {
            line.extend_from_slice(b", attached keys([");
            line.extend(self.response.keys.join(&b' '));
            line.extend_from_slice(b"])");
        }
        text.line(line);
    }

    fn json(&self, _hex: bool) -> String {
        with_header(self.response.header)
            .field("id", self.response.id)
            .field("ttl", self.response.ttl)
            .field("granted-ttl", self.response.granted_ttl)
            .field("keys", &self.response.keys)
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.response.header);
        text.lease("ID", self.response.id);
        text.field("TTL", self.response.ttl);
        text.field("GrantedTTL", self.response.granted_ttl);
        for key in &self.response.keys {
            text.field("Key", quote(key));
        }
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(header_only(self.response.header))
    }
}
