//! A connection that closes itself if the caller sends no request or goes idle.

use super::Listener;
use super::permits::{Guest, Permit};
use crate::network::Duplex;
use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};
use tokio_stream::Stream;
use tonic::transport::server::{Connected, TcpConnectInfo};

/// How long a caller may hold an unused connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timeouts {
    /// From accept to the first authorized request, including the TLS handshake and headers.
    pub greeting: Duration,
    /// With no traffic in either direction. gRPC pings and event-stream keepalives are far more frequent.
    pub idle: Duration,
}

impl Timeouts {
    pub(super) const USUAL: Self = Self { greeting: Duration::from_secs(10), idle: Duration::from_secs(75) };
}

/// An accepted connection.
pub struct Connection {
    stream: Box<dyn Duplex>,
    permit: Permit,
    /// Whether the caller has yet to make an authorized request.
    stranger: bool,
    over: bool,
    idle: Duration,
    /// Time of the last read or write.
    active: Instant,
    alarm: Pin<Box<Sleep>>,
}

impl Connection {
    pub(super) fn new(stream: Box<dyn Duplex>, permit: Permit, timeouts: Timeouts) -> Self {
        let alarm = Box::pin(sleep(timeouts.greeting));
        Self { stream, permit, stranger: true, over: false, idle: timeouts.idle, active: Instant::now(), alarm }
    }

    /// Returns the caller.
    pub fn guest(&self) -> Guest {
        self.permit.guest.clone()
    }

    /// Whether the connection must be closed. Called when a read or write is pending.
    fn is_over(&mut self, context: &mut Context<'_>) -> bool {
        if self.stranger && !self.over {
            match Pin::new(&mut self.permit.word).poll(context) {
                Poll::Ready(Ok(())) => self.over = true,
                Poll::Ready(Err(_)) => self.stranger = false,
                Poll::Pending => {}
            }
        }
        while !self.over && self.alarm.as_mut().poll(context).is_ready() {
            let until = self.active + self.idle;
            self.over = self.stranger || until <= Instant::now();
            self.alarm.as_mut().reset(until);
        }
        self.over
    }

    fn passed<T>(&mut self, context: &mut Context<'_>, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match result {
            Poll::Ready(_) => self.active = Instant::now(),
            Poll::Pending if self.is_over(context) => return Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            Poll::Pending => {}
        }
        result
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.passed(context, result)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.passed(context, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.passed(context, result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Connected for Connection {
    type ConnectInfo = Guest;

    fn connect_info(&self) -> Guest {
        self.guest()
    }
}

/// Called by interceptors once a call is authorized.
/// Lets the caller keep its connection, and attaches the peer address as tonic's listener does.
pub fn welcome(call: &mut tonic::Request<()>) {
    if let Some(guest) = call.extensions().get::<Guest>().cloned() {
        guest.welcome();
        call.extensions_mut().insert(TcpConnectInfo { local_addr: None, remote_addr: Some(guest.peer) });
    }
}

type Next = Pin<Box<dyn Future<Output = (Listener, Connection)> + Send>>;

/// A listener's connections as an endless stream for tonic.
pub struct Incoming(Next);

impl Incoming {
    pub fn new(listener: Listener) -> Self {
        Self(next(listener))
    }
}

fn next(mut listener: Listener) -> Next {
    Box::pin(async move {
        let (connection, _) = listener.accept().await;
        (listener, connection)
    })
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let (listener, connection) = ready!(self.0.as_mut().poll(context));
        self.0 = next(listener);
        Poll::Ready(Some(Ok(connection)))
    }
}
