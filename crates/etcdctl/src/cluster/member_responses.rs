//! How lists of members are printed.

use catena_client::pb::{Member, MemberAddResponse, MemberListResponse, ResponseHeader};
use catena_terminal::Table;
use prost::Message;

use crate::output::{Json, Object, Response, Text, Unsupported};

/// The response to a change of a member.
pub(super) struct MembershipChange {
    /// What happened, for the format `simple`: `removed from`.
    pub(super) change: &'static str,
    /// The id of the member.
    pub(super) id: u64,
    /// The header of the response.
    pub(super) header: Option<ResponseHeader>,
    /// All members after the change.
    pub(super) members: Vec<Member>,
}

impl Response for MembershipChange {
    fn simple(&self, text: &mut Text) {
        let cluster = self.header.unwrap_or_default().cluster_id;
        let (id, change) = (self.id, self.change);
        text.line(format!("Member {id:16x} {change} cluster {cluster:16x}"));
    }

    fn json(&self, hex: bool) -> String {
        list_json(self.header, None, &self.members, hex)
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        let message = MemberListResponse {
            header: self.header,
            members: self.members.clone(),
        };
        Ok(message.encode_to_vec())
    }
}

impl Response for MemberAddResponse {
    fn simple(&self, text: &mut Text) {
        let cluster = self.header.unwrap_or_default().cluster_id;
        let member = self.member.clone().unwrap_or_default();
        let role = if member.is_learner { "as learner " } else { "" };
        let id = member.id;
        text.line(format!(
            "Member {id:16x} added {role}to cluster {cluster:16x}"
        ));
    }

    fn json(&self, hex: bool) -> String {
        list_json(self.header, self.member.as_ref(), &self.members, hex)
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}

impl Response for MemberListResponse {
    fn simple(&self, text: &mut Text) {
        members_table(&self.members)
            .lines()
            .for_each(|line| text.line(line));
    }

    fn json(&self, hex: bool) -> String {
        list_json(self.header, None, &self.members, hex)
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        for member in &self.members {
            text.id("ID", member.id);
            text.quoted("Name", &member.name);
            member
                .peer_urls
                .iter()
                .for_each(|url| text.quoted("PeerURL", url));
            member
                .client_urls
                .iter()
                .for_each(|url| text.quoted("ClientURL", url));
            text.field("IsLearner", member.is_learner);
            text.line("");
        }
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }

    fn table(&self) -> Result<Table, Unsupported> {
        Ok(members_table(&self.members))
    }
}

fn members_table(members: &[Member]) -> Table {
    let titles = [
        "ID",
        "Status",
        "Name",
        "Peer Addrs",
        "Client Addrs",
        "Is Learner",
    ];

    let rows = members.iter().map(|member| {
        let is_started = !member.name.is_empty();
        vec![
            format!("{:x}", member.id),
            if is_started { "started" } else { "unstarted" }.to_owned(),
            member.name.clone(),
            member.peer_urls.join(","),
            member.client_urls.join(","),
            member.is_learner.to_string(),
        ]
    });
    Table::new(&titles, rows.collect())
}

fn list_json(
    header: Option<ResponseHeader>,
    added: Option<&Member>,
    members: &[Member],
    hex: bool,
) -> String {
    let header = header.unwrap_or_default();
    let header = match hex {
        true => Object::default()
            .field("cluster_id", format!("{:x}", header.cluster_id))
            .field("member_id", format!("{:x}", header.member_id))
            .optional("revision", header.revision)
            .optional("raft_term", header.raft_term),
        false => Object::default().header_fields(&header),
    };

    let members: Vec<_> = members
        .iter()
        .map(|member| member_json(member, hex))
        .collect();
    Object::default()
        .field("header", header)
        .optional("member", added.map(|member| member_json(member, hex)))
        .optional("members", members)
        .json()
}

fn member_json(member: &Member, hex: bool) -> Object {
    let id = match hex {
        true => Object::default().field("ID", format!("{:x}", member.id)),
        false => Object::default().optional("ID", member.id),
    };
    id.optional("name", &member.name)
        .optional("peerURLs", &member.peer_urls)
        .optional("clientURLs", &member.client_urls)
        .optional("isLearner", member.is_learner)
}
