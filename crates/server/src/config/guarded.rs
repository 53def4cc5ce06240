//! Addresses that ask for TLS and a proof wherever they are.
//!
//! What counts is the address that listens, not the one that calls: a proxy or a tunnel on this machine calls from
//! loopback for everybody, so it needs an address of its own. Not here: all other addresses (`typed`).

use std::net::SocketAddr;

use super::load::Origin;
use super::problem::Problem;
use super::typed::{Read, Tls};
use crate::observe::codes;

/// See the file's header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guarded {
    /// `grpc.listen_guarded`
    pub grpc: Vec<SocketAddr>,
    /// `http.listen_guarded`
    pub http: Vec<SocketAddr>,
}

impl Guarded {
    pub(super) fn read(read: &Read<'_>) -> Self {
        Self { grpc: read.addresses("grpc.listen_guarded"), http: read.addresses("http.listen_guarded") }
    }

    /// Refuses all of them where there is no certificate, whatever `security.insecure` says.
    pub(super) fn check(&self, tls: Option<&Tls>, origin: impl Fn(&str) -> Origin) -> Vec<Problem> {
        let listens = [("grpc.listen_guarded", &self.grpc), ("http.listen_guarded", &self.http)];
        let mut problems = Vec::new();
        for (key, addresses) in listens.into_iter().filter(|_| tls.is_none()) {
            problems.extend(addresses.iter().map(|address| Problem {
                code: &codes::BIND_REFUSED,
                place: origin(key).to_string(),
                detail: format!(
                    "refusing to listen on {address} ({key}): it is to ask for TLS and a proof, and there is no \
                     certificate; nothing was started. set tls.certificate and tls.key"
                ),
            }));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Loader, Profile};

    #[test]
    fn a_guarded_address_needs_a_certificate_even_where_others_need_none() {
        for key in ["grpc.listen_guarded", "http.listen_guarded"] {
            let guarded = || Loader::new(Profile::Serve).flag("test", key, "127.0.0.1:4443");
            let insecure = guarded().flag("test", "security.insecure", "true");
            let told = insecure.load().expect_err("there is no certificate").to_string();
            assert!(told.contains("OL-1002") && told.contains(key), "{told}");
            let proved =
                guarded().flag("test", "tls.certificate", "/a.pem").flag("test", "tls.key", "/a.key");
            let alone = proved.flag("test", "grpc.listen", "").load();
            assert_eq!(alone.is_ok(), key == "grpc.listen_guarded", "workers need one address or another");
        }
    }
}
