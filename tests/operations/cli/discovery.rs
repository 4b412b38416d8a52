//! `--discovery-srv` of members and of `etcdctl`, with a name server on loopback.

use std::{
    io::{Read, Write},
    net::{TcpListener, UdpSocket},
    process::Command,
    thread,
};

use framework::free_port;

use crate::{
    RunningProgram, catena,
    member::{Member, READY, succeed},
    output, stderr, stdout, wait_until,
};

/// Names, each with the port of a record whose target is `localhost`.
type Records = Vec<(&'static str, u16)>;

/// A name server that runs until the tests end. Its datagrams have room for two records.
struct NameServer(u16);

impl NameServer {
    fn start(records: Records) -> Self {
        let port = free_port();
        let datagrams = UdpSocket::bind(("127.0.0.1", port)).unwrap();
        let streams = TcpListener::bind(("127.0.0.1", port)).unwrap();
        let copy = records.clone();
        thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, client)) = datagrams.recv_from(&mut query) {
                let response = response(&query[..length], &copy, 2);
                datagrams.send_to(&response, client).unwrap();
            }
        });

        thread::spawn(move || {
            for mut stream in streams.incoming().flatten() {
                let mut length = [0; 2];
                stream.read_exact(&mut length).unwrap();
                let mut query = vec![0; u16::from_be_bytes(length).into()];
                stream.read_exact(&mut query).unwrap();
                let response = response(&query, &records, usize::MAX);
                let length = (response.len() as u16).to_be_bytes();
                stream
                    .write_all(&[&length, &response[..]].concat())
                    .unwrap();
            }
        });
        Self(port)
    }

    /// Makes a program look for its cluster in the domain `test`.
    fn use_in<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command
            .env("SRV_NAMESERVER", format!("127.0.0.1:{}", self.0))
            .arg("--discovery-srv=test")
    }
}

fn response(query: &[u8], records: &Records, records_max: usize) -> Vec<u8> {
    let is_asked = |name: &str| {
        let labels = name.split('.').chain([""]);
        let encoded = labels.map(|label| [&[label.len() as u8], label.as_bytes()].concat());
        query[12..].starts_with(&encoded.collect::<Vec<_>>().concat())
    };
    let found: Vec<_> = records.iter().filter(|(name, _)| is_asked(name)).collect();

    let mut response = query.to_vec();
    response[2] |= 0x80;
    match found.len() {
        // No such name.
        0 => response[3] = 3,
        // Truncated.
        count if count > records_max => response[2] |= 0x02,
        count => {
            response[7] = count as u8;
            for (_, port) in found {
                response.extend(b"\xc0\x0c\0\x21\0\x01\0\0\0\x3c\0\x11\0\0\0\0");
                response.extend(port.to_be_bytes());
                response.extend(b"\x09localhost\0");
            }
        }
    }
    response
}

#[test]
fn members_and_clients_find_the_cluster_in_srv_records() {
    let dir = tempfile::tempdir().unwrap();
    let members = ["a", "b", "c"].map(|name| Member::new(dir.path(), name));
    let peer = |member: &Member| ("_etcd-server-x._tcp.test", member.peer_port);
    let mut records: Records = members.iter().map(peer).collect();
    records.push(("_etcd-client-x._tcp.test", members[0].client_port));
    let dns = NameServer::start(records);
    let start = |member: &Member, dns: &NameServer| {
        RunningProgram::start(
            dns.use_in(&mut member.command())
                .arg("--discovery-srv-name=x"),
        )
    };
    let mut running = members.each_ref().map(|member| start(member, &dns));
    for member in &mut running {
        member.wait_for(READY);
    }
    let etcdctl = |arguments: &[&str]| {
        let mut command = catena();
        dns.use_in(command.arg("etcdctl"))
            .arg("--discovery-srv-name=x");
        output(command.args(arguments))
    };
    wait_until("all members have published their names", || {
        let list = stdout(&etcdctl(&["member", "list"]));
        let is_listed = |name| list.contains(&format!("started, {name}, http://localhost:"));
        ["a", "b", "c"].into_iter().all(is_listed)
    });
    let refused = etcdctl(&["get", "k", "--insecure-discovery=false"]);
    assert!(!refused.status.success());
    assert!(stderr(&refused).contains("ignoring discovered insecure endpoint"));

    // A member that has data does not need the records.
    let [first, _second, _third] = running;
    drop(first);
    let mut restarted = start(&members[0], &NameServer::start(Vec::new()));
    restarted.wait_for(READY);
    succeed(&mut members[0].etcdctl(&["member", "list", "--consistency=s"]));
}

#[test]
fn new_member_does_not_start_without_its_record() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    for (records, message) in [
        (vec![], "no SRV records for _etcd-server-ssl._tcp.test"),
        (
            vec![("_etcd-server._tcp.test", member.client_port)],
            "cannot find local etcd member",
        ),
        (
            vec![("_etcd-server-ssl._tcp.test", member.peer_port)],
            "set --peer-trusted-ca-file",
        ),
    ] {
        let refused = output(NameServer::start(records).use_in(&mut member.command()));
        assert_eq!(refused.status.code(), Some(1));
        assert!(stderr(&refused).contains(message), "{}", stderr(&refused));
        assert!(!member.data_dir.exists());
    }
}
