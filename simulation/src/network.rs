//! Turmoil's TCP under the real servers and channels, with a failpoint at each write.

use crate::scenario::Fault;
use crate::world::world;
use hyper_util::rt::TokioIo;
use quorum_cluster::network::{Duplex, Network, Socket};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::{Channel, Endpoint, Uri};
use turmoil::net::{TcpListener, TcpStream};

pub struct Simulated;

#[tonic::async_trait]
impl Network for Simulated {
    async fn bind(&self, address: SocketAddr) -> io::Result<Box<dyn Socket>> {
        Ok(Box::new(Listening(TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await?, address)))
    }

    fn channel(&self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(tower::service_fn(|uri: Uri| async move {
            let address: SocketAddr = uri.authority().map_or("", |a| a.as_str()).parse().map_err(io::Error::other)?;
            Wire::new(TcpStream::connect(address).await?).map(TokioIo::new)
        }))
    }
}

struct Listening(TcpListener, SocketAddr);

#[tonic::async_trait]
impl Socket for Listening {
    async fn accept(&self) -> io::Result<(Box<dyn Duplex>, SocketAddr)> {
        let (stream, peer) = self.0.accept().await?;
        Ok((Box::new(Wire::new(stream)?), peer))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.1)
    }
}

struct Wire {
    stream: TcpStream,
    host: IpAddr,
    broken: bool,
}

impl Wire {
    fn new(stream: TcpStream) -> io::Result<Self> {
        Ok(Self { host: stream.local_addr()?.ip(), stream, broken: false })
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let host = self.host;
        let before = buffer.filled().len();
        if !self.broken {
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            let resets = |fault: &Fault| matches!(fault, Fault::Reset(member) if member.address() == host);
            self.broken = world(|w| w.faults.iter().any(resets) && w.dice.one_in(4));
        }
        if self.broken {
            buffer.set_filled(before);
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wire {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !world(|w| w.survives_write(self.host)) {
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
