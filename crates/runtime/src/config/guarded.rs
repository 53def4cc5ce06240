//! Listen addresses that always require TLS and authentication.
//!
//! A local proxy or tunnel that adds no header makes every caller appear to be its own user, so it needs a
//! separate listener.

use std::net::SocketAddr;

use super::load::Origin;
use super::problem::Problem;
use super::typed::{Read, Tls};
use crate::observe::codes;

/// Addresses to which `security.trust_loopback` and `security.insecure` do not apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guarded {
    /// `grpc.listen_tls`
    pub grpc: Vec<SocketAddr>,
    /// `http.listen_tls`
    pub http: Vec<SocketAddr>,
}

impl Guarded {
    pub(super) fn read(read: &Read<'_>) -> Self {
        Self { grpc: read.addresses("grpc.listen_tls"), http: read.addresses("http.listen_tls") }
    }

    /// Rejects every address if no certificate is configured.
    pub(super) fn check(&self, tls: Option<&Tls>, origin: impl Fn(&str) -> Origin) -> Vec<Problem> {
        let listens = [("grpc.listen_tls", &self.grpc), ("http.listen_tls", &self.http)];
        let mut problems = Vec::new();
        for (key, addresses) in listens.into_iter().filter(|_| tls.is_none()) {
            problems.extend(addresses.iter().map(|address| Problem {
                code: &codes::BIND_REFUSED,
                place: origin(key).to_string(),
                detail: format!(
                    "refusing to listen on {address} ({key}): it requires TLS, but there is no \
                     certificate; set tls.certificate and tls.key"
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
        for key in ["grpc.listen_tls", "http.listen_tls"] {
            let guarded = || Loader::new(Profile::Serve).flag("test", key, "127.0.0.1:4443");
            let insecure = guarded().flag("test", "security.insecure", "true");
            let message = insecure.load().expect_err("there is no certificate").to_string();
            assert!(message.contains("OL-1002") && message.contains(key), "{message}");
            let proved =
                guarded().flag("test", "tls.certificate", "/a.pem").flag("test", "tls.key", "/a.key");
            let alone = proved.flag("test", "grpc.listen", "").load();
            assert_eq!(alone.is_ok(), key == "grpc.listen_tls", "workers need one address or another");
        }
    }
}
