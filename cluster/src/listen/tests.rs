//! Tests of idle callers, on real sockets.

use super::*;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

async fn listener(permits: usize, timeouts: Timeouts) -> (Listener, SocketAddr) {
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    (Listener::with(socket.into(), permits, timeouts), address)
}

/// Reads for as long as the connection lasts.
fn held(mut connection: Connection) -> tokio::task::JoinHandle<io::Result<usize>> {
    tokio::spawn(async move { connection.read_to_end(&mut Vec::new()).await })
}

#[tokio::test]
async fn a_full_house_lets_the_first_stranger_go_and_keeps_who_was_served() {
    let (mut listener, address) = listener(2, Timeouts::USUAL).await;
    let _known = TcpStream::connect(address).await.unwrap();
    let _stranger = TcpStream::connect(address).await.unwrap();
    let known = listener.accept().await.0;
    let stranger = listener.accept().await.0;
    known.guest().welcome();
    let known = held(known);
    let stranger = held(stranger);
    let mut third = TcpStream::connect(address).await.unwrap();
    let (mut newcomer, peer) = listener.accept().await;
    assert_eq!(peer, third.local_addr().unwrap());
    assert!(stranger.await.unwrap().is_err(), "the stranger had to leave");
    assert!(!known.is_finished());
    third.write_all(b"x").await.unwrap();
    assert_eq!(newcomer.read_u8().await.unwrap(), b'x');
    newcomer.guest().welcome();

    let mut fourth = TcpStream::connect(address).await.unwrap();
    let accepting = tokio::spawn(async move { listener.accept().await.1 });
    let answer = fourth.read(&mut [0; 1]).await;
    assert!(!matches!(answer, Ok(1)), "all are known: the new one is turned away at once");
    drop((newcomer, third));
    let fifth = TcpStream::connect(address).await.unwrap();
    assert_eq!(accepting.await.unwrap(), fifth.local_addr().unwrap(), "a free permit is taken again");
}

#[tokio::test]
async fn who_asks_for_nothing_is_left_and_who_was_served_may_be_silent_for_longer() {
    let timeouts = Timeouts { greeting: Duration::from_millis(300), idle: Duration::from_millis(1500) };
    let (mut listener, address) = listener(2, timeouts).await;
    let mut slow = TcpStream::connect(address).await.unwrap();
    let _served = TcpStream::connect(address).await.unwrap();
    let stranger = listener.accept().await.0;
    let served = listener.accept().await.0;
    served.guest().welcome();
    let stranger = held(stranger);
    let served = held(served);
    let dripping = tokio::spawn(async move {
        // Trickling bytes does not count as a request.
        while slow.write_all(b"G").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    assert_eq!(stranger.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    assert!(!served.is_finished());
    assert_eq!(served.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    dripping.await.unwrap();
}
