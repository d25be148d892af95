//! Linux: which account holds one end of a TCP connection. The kernel's `sock_diag` finds one socket at once. Where
//! that is missing or forbidden, as in some sandboxes, the slower tables in /proc have the same facts.

use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// Sizes of `nlmsghdr` and `inet_diag_req_v2`.
const HEADER_BYTES: usize = 16;
const REQUEST_BYTES: usize = 56;
/// Offsets of fields in `inet_diag_msg`.
const REMOTE_PORT_AT: usize = 6;
const UID_AT: usize = 64;
const INODE_AT: usize = 68;

/// What the kernel knows of a socket.
#[derive(Debug, PartialEq, Eq)]
struct SocketEntry {
    uid: u32,
    /// 0 if no process holds the socket any more. The kernel may then name root as its owner.
    inode: u64,
}

/// Whether this process's account holds the socket that connects `from` to `to`. False if that cannot be told.
pub fn is_own_socket(from: SocketAddr, to: SocketAddr) -> bool {
    let entry = ask_kernel(from, to).or_else(|| search_tables(from, to));
    entry.is_some_and(|entry| entry.inode != 0 && entry.uid == super::user_id())
}

fn ask_kernel(from: SocketAddr, to: SocketAddr) -> Option<SocketEntry> {
    let mut socket = open_netlink().ok()?;
    socket.write_all(&encode_request(from, to)).ok()?;
    // The kernel has queued its reply by the time that the write returns.
    let mut reply = [0; 1024];
    let length = socket.read(&mut reply).ok()?;

    let (header, message) = reply[..length].split_at_checked(HEADER_BYTES)?;
    let read_number = |at: usize| Some(u32::from_ne_bytes(*message.get(at..)?.first_chunk()?));
    let is_found = header[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes();
    // If the connection is gone, the kernel describes a socket that listens at `from`, which has no remote port.
    let is_connected = message.get(REMOTE_PORT_AT..)?.starts_with(&to.port().to_be_bytes());
    if !is_found || !is_connected {
        return None;
    }
    Some(SocketEntry { uid: read_number(UID_AT)?, inode: read_number(INODE_AT)?.into() })
}

fn open_netlink() -> io::Result<File> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    Ok(socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, Some(netlink::SOCK_DIAG))?.into())
}

/// An `nlmsghdr` and an `inet_diag_req_v2`, as in sock_diag(7).
fn encode_request(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let mut request = Vec::new();
    request.extend(((HEADER_BYTES + REQUEST_BYTES) as u32).to_ne_bytes());
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend((libc::NLM_F_REQUEST as u16).to_ne_bytes());
    request.resize(HEADER_BYTES, 0);

    let family = if from.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let every_state = u32::MAX;
    request.extend([family as u8, libc::IPPROTO_TCP as u8, 0, 0]);
    request.extend(every_state.to_ne_bytes());
    request.extend(from.port().to_be_bytes());
    request.extend(to.port().to_be_bytes());
    for address in [from, to] {
        let end = request.len() + 16;
        match address.ip() {
            IpAddr::V4(ip) => request.extend(ip.octets()),
            IpAddr::V6(ip) => request.extend(ip.octets()),
        }
        request.resize(end, 0);
    }
    let any_interface = 0u32;
    let no_cookie = u64::MAX;
    request.extend(any_interface.to_ne_bytes());
    request.extend(no_cookie.to_ne_bytes());
    request
}

/// An IPv6 socket may be connected to an IPv4 address, so both tables are read.
fn search_tables(from: SocketAddr, to: SocketAddr) -> Option<SocketEntry> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|path| File::open(path).ok());
    let mut lines = tables.flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
    lines.find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, remote, _, _, _, _, uid, _, inode, ..] = fields[..] else { return None };
        if parse_address(local)? != from || parse_address(remote)? != to {
            return None;
        }
        Some(SocketEntry { uid: uid.parse().ok()?, inode: inode.parse().ok()? })
    })
}

/// Parses `ADDRESS:PORT` in hex, where the address consists of 32-bit words in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn the_tables_say_what_the_kernel_says() {
        for (bound, dialled) in [("127.0.0.1", "127.0.0.1"), ("::1", "::1"), ("127.0.0.1", "::ffff:127.0.0.1")] {
            // Some machines have no IPv6.
            let Ok(listener) = TcpListener::bind((bound, 0)) else { continue };
            let server = listener.local_addr().unwrap();
            let Ok(_stream) = TcpStream::connect((dialled, server.port())) else { continue };
            let (_accepted, client) = listener.accept().unwrap();

            let entry = search_tables(client, server).unwrap();
            assert_eq!(entry.uid, crate::os::user_id(), "{dialled}");
            assert_eq!(ask_kernel(client, server), Some(entry), "{dialled}");
        }
    }
}
