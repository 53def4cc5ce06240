//! Answers probes on the peer port while the node has no identity.

use std::convert::Infallible;
use std::sync::Arc;

use engine::id::NodeId;
use platform::Clock;
use runtime::accept::{ListenerKind, accept};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::decision::Status;
use super::exchange::{Authenticated, PROBE_TIMEOUT};
use super::secret::SecretFile;
use crate::credentials::{ClusterId, Identity, NodeCredentials, Unusable};
use crate::identity::ca::{CertificateAuthority, new_key};
use crate::net::tls;

const CONNECTIONS_MAX: usize = 128;

/// TLS with a throwaway certificate. Peers authenticate this node by the secret.
pub(super) fn acceptor(clock: &Arc<dyn Clock>) -> Result<TlsAcceptor, Unusable> {
    let (cluster, node, key) = (ClusterId([0; 16]), NodeId(0), new_key()?);
    let ca = CertificateAuthority::found(cluster, clock.wall())?;
    let certificate = ca.sign(node, &key.public, clock.wall())?;
    let credentials = NodeCredentials { ca: ca.certificate_pem().to_owned(), certificate, key: key.pem };
    let identity = Identity::new(cluster, node, String::new(), &credentials)?;
    Ok(TlsAcceptor::from(tls::listening(&identity, Arc::clone(clock))?))
}

pub(super) async fn serve(
    listener: &TcpListener,
    acceptor: TlsAcceptor,
    secret: SecretFile,
    status: watch::Sender<Status>,
) -> Infallible {
    let (permits, mut tasks) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), JoinSet::new());
    loop {
        let (stream, permit) = accept(listener, &permits, ListenerKind::Peers).await;
        let (acceptor, secret, status) = (acceptor.clone(), secret.clone(), status.clone());
        // Failures are not logged: the caller reports them, and members keep dialling a wiped node.
        tasks.spawn(async move {
            let _permit = permit;
            let stream = timeout(PROBE_TIMEOUT, acceptor.accept(stream)).await.ok()?.ok()?;
            let mut call = Authenticated::read(stream, Some(&secret)).await.ok()?;
            status.send_modify(|it| {
                it.may_create |= call.request.force.is_some();
                it.is_forced |= call.request.force == Some(true);
            });
            let current = status.borrow().clone();
            call.respond(current).await.ok()
        });
        while tasks.try_join_next().is_some() {}
    }
}
