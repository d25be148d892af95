//! Lets axum serve on Quorum's listeners, plain or TLS.

use super::{Connection, Guest, Listener};
use crate::certificate::Holder;
use crate::tls::{TlsListener, identify_caller};
use axum::extract::connect_info::Connected;
use axum::serve::IncomingStream;
use std::io;
use std::net::SocketAddr;
use tokio_rustls::server::TlsStream;

impl axum::serve::Listener for Listener {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        Listener::accept(self).await
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        Listener::local_addr(self)
    }
}

impl axum::serve::Listener for TlsListener {
    type Io = TlsStream<Connection>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        TlsListener::accept(self).await
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        Ok(TlsListener::local_addr(self))
    }
}

/// The sender of a request, for `into_make_service_with_connect_info`.
#[derive(Clone)]
pub struct Caller {
    pub guest: Guest,
    /// `None` if it presented no certificate.
    pub certificate: Option<Holder>,
}

impl Connected<IncomingStream<'_, Listener>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Listener>) -> Self {
        Self { guest: stream.io().guest(), certificate: None }
    }
}

impl Connected<IncomingStream<'_, TlsListener>> for Caller {
    fn connect_info(stream: IncomingStream<'_, TlsListener>) -> Self {
        Self { guest: stream.io().get_ref().0.guest(), certificate: identify_caller(stream.io()) }
    }
}
