//! The cryptography behind every TLS connection of the server and the CLI.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The cipher suites, key exchanges and signature algorithms of `ring`.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but aws-lc is a heavy C build")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
