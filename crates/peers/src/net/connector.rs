//! Opens outbound peer connections, directly or through a proxy.
//!
//! The proxy uses HTTP `CONNECT` (RFC 9110, 9.3.6), so peer traffic stays encrypted end to end.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use outlast_proto::Host;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Size limit of a proxy's response head.
const ANSWER_BYTES_MAX: usize = 8 << 10;
/// Limit on unsent bytes in the kernel. The default is megabytes, which urgent frames could not overtake.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// Connects to peers, through a proxy if one is configured.
#[derive(Debug, Clone, Default)]
pub struct Connector {
    proxy: Option<String>,
    /// By `HOST:PORT`: the proxy, or the nodes that this process has known. Clones share them.
    hosts: Arc<Mutex<BTreeMap<String, Host>>>,
}

impl Connector {
    /// `proxy` is `HOST:PORT`, or `None` for direct connections.
    pub fn new(proxy: Option<String>) -> Self {
        Self { proxy, hosts: Arc::default() }
    }

    /// The host to dial for `address`: the proxy or the peer itself.
    pub(crate) fn first_hop(&self, address: &str) -> Host {
        let name = self.proxy.as_deref().unwrap_or(address);
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        hosts.entry(name.to_owned()).or_insert_with(|| Host::new(name)).clone()
    }

    /// Connects to `HOST:PORT`. The caller applies the timeout.
    pub(crate) async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        self.reach(address).await.inspect(hurry)
    }

    async fn reach(&self, address: &str) -> io::Result<TcpStream> {
        let connected = self.first_hop(address).connect().await;
        let Some(proxy) = &self.proxy else { return connected };
        let broken = |error: io::Error| io::Error::new(error.kind(), format!("proxy {proxy}: {error}"));
        let mut stream = connected.map_err(broken)?;
        let request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.map_err(broken)?;
        let answer = read_head(&mut stream).await.map_err(broken)?;
        let line = answer.lines().next().unwrap_or_default();
        if line.split(' ').nth(1).is_some_and(|status| status.starts_with('2')) {
            return Ok(stream);
        }
        Err(io::Error::other(format!("proxy {proxy} failed to connect to {address}: {line}")))
    }
}

/// Disables Nagle's algorithm and limits unsent bytes. A failure only costs latency.
pub(super) fn hurry(stream: &TcpStream) {
    let _unset = stream.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let _unset = socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
}

/// Reads exactly up to the empty line, because later bytes come from the peer.
async fn read_head(stream: &mut TcpStream) -> io::Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == ANSWER_BYTES_MAX {
            return Err(io::Error::other("invalid proxy response"));
        }
        head.push(stream.read_u8().await?);
    }
    Ok(String::from_utf8_lossy(&head).into_owned())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Connects through a proxy that sends `answer`. Returns the result and the request that the proxy received.
    async fn connect(answer: &'static str) -> (io::Result<String>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let way = Connector::new(Some(listener.local_addr().unwrap().to_string()));
        let proxy = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let request = read_head(&mut stream).await.unwrap();
            stream.write_all(answer.as_bytes()).await.unwrap();
            request
        });
        let connected = match way.connect("b.example:4003").await {
            Ok(mut stream) => {
                let mut rest = String::new();
                stream.read_to_string(&mut rest).await.map(|_| rest)
            }
            Err(error) => Err(error),
        };
        (connected, proxy.await.unwrap())
    }

    #[tokio::test]
    async fn the_proxy_is_asked_for_the_peer_and_bytes_after_its_response_are_preserved() {
        let (connected, request) = connect("HTTP/1.1 200 Connected\r\nVia: x\r\n\r\nhello").await;
        assert_eq!(connected.unwrap(), "hello");
        assert_eq!(request, "CONNECT b.example:4003 HTTP/1.1\r\nHost: b.example:4003\r\n\r\n");
    }

    #[tokio::test]
    async fn a_refusing_or_invalid_proxy_is_reported_with_its_response() {
        let refused = connect("HTTP/1.1 403 Forbidden\r\n\r\n").await.0.unwrap_err().to_string();
        assert!(refused.contains("b.example:4003") && refused.ends_with("403 Forbidden"), "{refused}");
        let ended = connect("220 mail").await.0.unwrap_err().to_string();
        assert!(ended.starts_with("proxy 127.0.0.1:"), "{ended}");
    }
}
