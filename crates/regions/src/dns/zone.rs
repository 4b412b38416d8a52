//! [`Zone`]: the response to a query, as a pure function.

use std::{cmp::Reverse, net::IpAddr};

use hickory_proto::{
    op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{
        DNSClass, Name, RData, Record, RecordType,
        rdata::{
            NS, SOA,
            opt::{ClientSubnet, EdnsCode, EdnsOption},
        },
    },
    serialize::binary::{BinDecodable, BinDecoder, BinEncodable},
};
use ipnet::IpNet;

use crate::{
    plan::{DNS_TTL, Region},
    snapshot::State,
};

/// The largest UDP response that is not fragmented on usual paths.
const PAYLOAD_MAX: u16 = 1232;

const NAME_SERVER_TTL: u32 = 3600;

pub(super) struct Zone {
    name: Name,
    name_servers: Vec<Name>,
    /// The addresses for the clients in each network, the longest prefix first.
    networks: Vec<(IpNet, Vec<IpAddr>)>,
    /// The addresses for other clients. They count as near to this server, because resolvers prefer the
    /// server that answers fastest.
    others: Vec<IpAddr>,
}

impl Zone {
    /// The zone of the server in `region`, if the plan has one.
    pub(super) fn new(region: &str, state: &State) -> Option<Self> {
        let (plan, dns) = (&state.plan, state.plan.dns.as_ref()?);
        let absolute = |name: &String| Name::from_ascii(format!("{name}.")).ok();
        let addresses = |home: &Region| {
            Vec::from_iter(
                state
                    .destination(home)
                    .into_iter()
                    .flat_map(Region::addresses),
            )
        };

        let mut networks = Vec::new();
        for home in plan.with_gateways() {
            let addresses = addresses(home);
            networks.extend(home.networks().map(|it| (it, addresses.clone())));
        }

        networks.sort_by_key(|(network, _)| Reverse(network.prefix_len()));
        Some(Self {
            name: absolute(&dns.name)?,
            name_servers: dns.name_servers.iter().filter_map(absolute).collect(),
            networks,
            others: addresses(plan.region(region).unwrap_or(&Region::default())),
        })
    }

    /// The addresses for the clients in a subnet, and the prefix length within which all clients get
    /// the same. A network counts only if it contains the whole subnet.
    fn locate(&self, clients: IpNet) -> (&[IpAddr], u8) {
        let mut family = self
            .networks
            .iter()
            .filter(|(it, _)| it.addr().is_ipv4() == clients.addr().is_ipv4())
            .peekable();
        let scope = family.peek().map_or(0, |(longest, _)| longest.prefix_len());
        let found = family.find(|(network, _)| network.contains(&clients));
        (
            found.map_or(&self.others, |(_, addresses)| addresses),
            scope,
        )
    }

    fn soa(&self) -> Record {
        let primary = self.name_servers.first().unwrap_or(&self.name).clone();
        let mailbox = self.name.prepend_label("hostmaster").unwrap_or_default();
        // No server transfers the zone, so only the last value matters: the TTL of negative answers.
        let soa = SOA::new(primary, mailbox, 1, 3600, 600, 86_400, DNS_TTL);
        Record::from_rdata(self.name.clone(), DNS_TTL, RData::SOA(soa))
    }

    /// Fills in the response, and returns the scope of the answer.
    fn answer(&self, query: &Query, clients: IpNet, response: &mut Message) -> (ResponseCode, u8) {
        let kind = query.query_type;
        if !self.name.zone_of(&query.name)
            || query.query_class != DNSClass::IN
            || matches!(kind, RecordType::AXFR | RecordType::IXFR)
        {
            return (ResponseCode::Refused, 0);
        }

        response.metadata.authoritative = true;
        if query.name != self.name {
            response.authorities.push(self.soa());
            return (ResponseCode::NXDomain, 0);
        }

        // The name keeps the letter case of the query, which resolvers vary against forgery.
        let record = |ttl, data| Record::from_rdata(query.name.clone(), ttl, data);
        let mut scope = 0;
        match kind {
            RecordType::SOA => response.answers.push(self.soa()),
            RecordType::NS => {
                let servers = self.name_servers.iter().cloned();
                response
                    .answers
                    .extend(servers.map(|it| record(NAME_SERVER_TTL, RData::NS(NS(it)))));
            }
            RecordType::A | RecordType::AAAA | RecordType::ANY => {
                let addresses;
                (addresses, scope) = self.locate(clients);
                let records = addresses.iter().map(|it| record(DNS_TTL, RData::from(*it)));
                response.answers.extend(
                    records.filter(|it| kind == RecordType::ANY || it.record_type() == kind),
                );
            }
            _ => {}
        }

        if response.answers.is_empty() {
            response.authorities.push(self.soa());
        }
        (ResponseCode::NoError, scope)
    }
}

/// The response to a message from `source`, and the most bytes that the sender takes over UDP. Responses,
/// and messages without a whole header, get none.
pub(super) fn respond(zone: Option<&Zone>, bytes: &[u8], source: IpAddr) -> Option<(Message, u16)> {
    let (request, is_valid) = match Message::from_vec(bytes) {
        Ok(request) => (request, true),
        Err(_) => (readable_part(bytes)?, false),
    };
    if request.metadata.message_type != MessageType::Query {
        return None;
    }

    let mut response = Message::response(request.metadata.id, request.metadata.op_code);
    response.metadata = Metadata::response_from_request(&request.metadata);
    response.queries.extend(request.queries.first().cloned());

    let subnet = client_subnet(&request, bytes);
    let is_valid = is_valid && subnet.is_ok();
    let subnet = subnet.unwrap_or_default();
    // With a prefix of 0 bits, the client has asked not to be located.
    let clients = subnet.filter(|it| it.prefix_len() > 0);
    let (code, scope) = match (&request.queries[..], zone) {
        _ if request.version() > 0 => (ResponseCode::BADVERS, 0),
        _ if request.metadata.op_code != OpCode::Query => (ResponseCode::NotImp, 0),
        _ if !is_valid => (ResponseCode::FormErr, 0),
        ([query], Some(zone)) => {
            zone.answer(query, clients.unwrap_or(source.into()), &mut response)
        }
        // The resolver then asks another server.
        ([_], None) => (ResponseCode::ServFail, 0),
        _ => (ResponseCode::FormErr, 0),
    };

    response.metadata.response_code = code;
    if let Some(asked) = &request.edns {
        let mut edns = Edns::new();
        edns.set_max_payload(PAYLOAD_MAX)
            .set_dnssec_ok(asked.flags().dnssec_ok)
            .set_rcode_high(code.high());
        if let Some(subnet) = subnet {
            let scope = clients.map_or(0, |_| scope);
            let subnet = ClientSubnet::new(subnet.addr(), subnet.prefix_len(), scope);
            edns.options_mut().insert(EdnsOption::Subnet(subnet));
        }
        response.edns = Some(edns);
    }
    Some((response, request.max_payload().min(PAYLOAD_MAX)))
}

/// The header and the question of a malformed message. A further record is taken for EDNS: without it in
/// the response, the resolver would conclude that this server lacks EDNS (RFC 6891, section 7).
fn readable_part(bytes: &[u8]) -> Option<Message> {
    let mut decoder = BinDecoder::new(bytes);
    let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
    let mut request = Message::response(metadata.id, metadata.op_code);
    request.metadata = metadata;
    request.queries.extend(Query::read(&mut decoder).ok());
    request.edns = (counts.additionals > 0).then(Edns::new);
    Some(request)
}

/// A client subnet that RFC 7871, section 6, does not allow.
struct InvalidSubnet;

/// The subnet in a request. `bytes` is the request as it was sent.
fn client_subnet(request: &Message, bytes: &[u8]) -> Result<Option<IpNet>, InvalidSubnet> {
    let options = request.edns.as_ref().map(Edns::options);
    let sent = match options.map(|it| it.get_all(EdnsCode::Subnet)).as_deref() {
        None | Some([]) => return Ok(None),
        Some([EdnsOption::Subnet(sent)]) => *sent,
        Some(_) => return Err(InvalidSubnet),
    };
    let subnet = IpNet::new(sent.addr(), sent.source_prefix()).map_err(|_| InvalidSubnet)?;

    // The parser ignores surplus bytes. The only valid encoding has none, no bits after the prefix, and
    // no scope.
    let valid = ClientSubnet::new(subnet.network(), subnet.prefix_len(), 0);
    let head = [u16::from(EdnsCode::Subnet), valid.len()].map(u16::to_be_bytes);
    let valid = [head.concat(), valid.to_bytes().map_err(|_| InvalidSubnet)?].concat();
    match bytes.windows(valid.len()).any(|it| it == valid) {
        true => Ok(Some(subnet)),
        false => Err(InvalidSubnet),
    }
}
