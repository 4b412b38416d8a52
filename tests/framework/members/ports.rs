//! Free loopback ports.
//!
//! They are outside the range of ephemeral ports, so that no outgoing connection can take the port
//! of a member that is about to restart. Each test process takes blocks of ports for itself.
//!
//! A gateway also listens 1500 above its port. So the blocks are in bands of 1500 ports, and no port of the
//! band after each is returned.

use std::{
    net::{Ipv4Addr, UdpSocket},
    ops::Range,
    process,
    sync::Mutex,
};

use tokio::net::TcpSocket;

/// Ports in a block.
const BLOCK: u16 = 100;

/// Blocks in a band.
const BAND: u16 = 15;

static PORTS: Mutex<Ports> = Mutex::new(Ports::new(11_000, 7 * BAND));

/// The ports for `catena up` are above the ephemeral range. There is no room for its default steps
/// of 10000, so it places the members on consecutive ports. `up` and `dev` select free ports below
/// 63000 themselves, and the admin port of a gateway above 64035 would be there too.
static CATENA_UP_PORTS: Mutex<Ports> = Mutex::new(Ports::new(63_000, 10));

/// Returns a port on 127.0.0.1 that is free and that no running test process has returned before.
pub fn free_port() -> u16 {
    take(&PORTS, 1)
}

/// Returns the first of `count` consecutive free ports that no running test process has returned
/// before.
pub fn free_port_range(count: u16) -> u16 {
    take(&CATENA_UP_PORTS, count)
}

fn take(ports: &Mutex<Ports>, count: u16) -> u16 {
    let mut ports = ports.lock().expect("no holder of the lock panics");
    ports.take(count)
}

/// The probe does not listen. A child that another thread forks meanwhile has a copy of the socket
/// until it executes its program, and a listening copy would block the port.
fn is_free(port: u16) -> bool {
    let bound = TcpSocket::new_v4().and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())
    });
    bound.is_ok()
}

/// The ports that this process takes from a range.
struct Ports {
    /// The first port of the range.
    first: u16,
    /// Blocks in the range.
    blocks: u16,
    /// A UDP socket on the first port of each block that was taken. It shows other test processes
    /// that the block is taken. This port is never returned, because a test may need it for UDP.
    locks: Vec<UdpSocket>,
    /// What is left of the last block.
    rest: Range<u16>,
}

impl Ports {
    const fn new(first: u16, blocks: u16) -> Self {
        Self {
            first,
            blocks,
            locks: Vec::new(),
            rest: 0..0,
        }
    }

    fn take(&mut self, count: u16) -> u16 {
        loop {
            while self.rest.len() < usize::from(count) {
                self.take_block();
            }
            let first = self.rest.start;
            self.rest.start += count;
            if (first..first + count).all(is_free) {
                return first;
            }
        }
    }

    fn take_block(&mut self) {
        // Processes that start at the same time begin at different blocks.
        let begin = process::id() % u32::from(self.blocks);
        let begin = u16::try_from(begin).expect("the number of blocks is below 65536");
        let blocks = (begin..self.blocks).chain(0..begin);
        let mut firsts = blocks.map(|block| self.first + (block + block / BAND * BAND) * BLOCK);
        let taken = firsts.find_map(|first| {
            let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?;
            Some((first, lock))
        });
        let (first, lock) = taken.expect("some ports are not in use");
        self.locks.push(lock);
        self.rest = first + 1..first + BLOCK;
    }
}
