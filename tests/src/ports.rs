//! Ports for servers that start later, or more than once.

use std::net::{Ipv4Addr, SocketAddr};
use tokio::net::TcpSocket;

/// A port on loopback that the kernel gives to no other socket while this process lives. A server that names it can
/// listen on it, and until then connections are refused.
pub fn reserve_port() -> u16 {
    let socket = TcpSocket::new_v4().expect("a socket can be opened");
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).expect("a port is free");
    socket.set_reuseaddr(true).expect("the port can be shared with a listener");
    let port = socket.local_addr().expect("the socket is bound").port();
    std::mem::forget(socket);
    port
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn a_reserved_port_is_given_only_to_a_server_that_names_it() {
        let reserved = Vec::from_iter((0..100).map(|_| reserve_port()));
        for _ in 0..5000 {
            let chosen = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            assert!(!reserved.contains(&chosen));
        }
        let address = ("127.0.0.1", reserved[0]);
        assert!(TcpStream::connect(address).is_err());
        for _ in 0..2 {
            let _server = TcpListener::bind(address).unwrap();
            TcpStream::connect(address).unwrap();
        }
    }
}
