//! Chooses TCP's congestion control for a connection to a distant machine.
//!
//! A run sends its weights in one burst a step. Under CUBIC, Linux shrinks the window in each pause, and a burst then
//! spends about nine round trips on opening it again. BBR keeps it, and any account may choose BBR once the kernel has
//! loaded it.

use crate::network::DISTANT;
use rustix::net::sockopt::{set_tcp_congestion, tcp_congestion};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::Once;
use std::time::Duration;

/// Has a connected socket use BBR if its peer is distant. A failure only costs time.
pub fn keep_window_if_distant(socket: &impl AsFd) {
    static WARNING: Once = Once::new();

    if let Err(error) = choose_bbr_beyond(DISTANT, socket.as_fd()) {
        WARNING.call_once(|| {
            tracing::warn!(%error, "a distant machine is reached without BBR, which is slower; run `modprobe tcp_bbr`");
        });
    }
}

/// Leaves any other choice than Linux's own defaults alone, since an administrator has made it.
fn choose_bbr_beyond(round_trip: Duration, socket: BorrowedFd) -> io::Result<()> {
    if measure_round_trip(socket)? >= round_trip && matches!(&*tcp_congestion(socket)?, "cubic" | "reno") {
        set_tcp_congestion(socket, "bbr")?;
    }
    Ok(())
}

/// The kernel's estimate, which on a new connection is the time of its handshake.
fn measure_round_trip(socket: BorrowedFd) -> io::Result<Duration> {
    // SAFETY: the structure holds only integers, and the kernel writes at most `size` bytes of it.
    unsafe {
        let mut info: libc::tcp_info = std::mem::zeroed();
        let mut size = size_of_val(&info) as libc::socklen_t;
        match libc::getsockopt(socket.as_raw_fd(), libc::SOL_TCP, libc::TCP_INFO, (&raw mut info).cast(), &mut size) {
            0 => Ok(Duration::from_micros(info.tcpi_rtt.into())),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn only_a_distant_connection_gets_bbr() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let has_bbr = set_tcp_congestion(&stream, "bbr").is_ok();
        set_tcp_congestion(&stream, "reno").unwrap();

        choose_bbr_beyond(Duration::from_secs(10), stream.as_fd()).unwrap();
        assert_eq!(tcp_congestion(&stream).unwrap(), "reno");
        assert_eq!(choose_bbr_beyond(Duration::from_micros(1), stream.as_fd()).is_ok(), has_bbr);
        assert_eq!(tcp_congestion(&stream).unwrap(), if has_bbr { "bbr" } else { "reno" });
    }
}
