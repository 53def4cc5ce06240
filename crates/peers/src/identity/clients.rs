//! Issues a server certificate for the client listeners from the cluster's CA.
//!
//! It identifies the server to clients and grants no access.

use std::time::Duration;

use runtime::observe::codes;

use super::files::Files;
use crate::Refusal;
use crate::credentials::{self, NodeCredentials, Unusable};

/// Issues a certificate for these host names and addresses. The directory must have the CA key.
pub fn certificate(files: &Files, names: &[String], now: Duration) -> Result<NodeCredentials, Refusal> {
    let authority = files.needed_authority(&files.of_a_node()?)?;
    let unusable = |error: Unusable| Refusal::new(&codes::PARAMETER_INVALID, error.to_string());
    let (certificate, key) = authority.sign_for_clients(names, now).map_err(unusable)?;
    Ok(NodeCredentials { ca: authority.certificate_pem().to_owned(), certificate, key: key.pem })
}

/// The host names and addresses in a server certificate. Empty unless `ca` has issued it. Both are PEM.
pub fn hosts(server: &str, ca: &str) -> Vec<String> {
    let parsed =
        credentials::certificate("a certificate", server).ok().zip(credentials::certificate("a CA", ca).ok());
    parsed.and_then(|(server, ca)| super::validity::hosts(&server, &ca)).unwrap_or_default()
}
