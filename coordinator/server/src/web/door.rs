//! Adapts Quorum's listener, plain or TLS, to axum, and notifies it of the connections whose requests are served.

use axum::Router;
use axum::extract::Request;
use axum::extract::connect_info::{ConnectInfo, Connected};
use axum::middleware::{Next, from_fn};
use axum::serve::{IncomingStream, Listener};
use quorum_cluster::listen::{Connection, Guest};
use quorum_cluster::tls::TlsListener;
use std::io;
use std::net::SocketAddr;
use tokio_rustls::server::TlsStream;

/// Plain HTTP.
pub struct Plain(pub quorum_cluster::listen::Listener);

/// HTTPS.
pub struct Secure(pub TlsListener);

/// The sender of a request, for `into_make_service_with_connect_info`.
#[derive(Clone)]
pub struct Caller(Guest);

impl Listener for Plain {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        self.0.accept().await
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.0.local_addr()
    }
}

impl Listener for Secure {
    type Io = TlsStream<Connection>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        self.0.accept().await
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        Ok(self.0.local_addr())
    }
}

impl Connected<IncomingStream<'_, Plain>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Plain>) -> Self {
        Self(stream.io().guest())
    }
}

impl Connected<IncomingStream<'_, Secure>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Secure>) -> Self {
        Self(stream.io().get_ref().0.guest())
    }
}

/// Marks the connection of every request that reaches `app` as accepted.
/// Layers that reject requests must wrap this one.
pub fn welcoming(app: Router) -> Router {
    app.layer(from_fn(|request: Request, next: Next| async move {
        if let Some(ConnectInfo(Caller(guest))) = request.extensions().get() {
            guest.welcome();
        }
        next.run(request).await
    }))
}
