//! A certificate that clients, workers and operators see, from the cluster's own authority.
//!
//! It is one proof of whom they speak with, and lets nobody in. Not here: showing it (`ingress::auth::tls`).

use std::time::Duration;

use super::files::Files;
use super::{NodeCredentials, Unusable};
use crate::observe::codes;
use crate::peers::Refusal;

/// Makes a certificate for these host names and addresses, in a directory that has the authority's key.
pub fn certificate(files: &Files, names: &[String], now: Duration) -> Result<NodeCredentials, Refusal> {
    let authority = files.needed_authority(&files.of_a_node()?)?;
    let unusable = |error: Unusable| Refusal::new(&codes::PARAMETER_INVALID, error.to_string());
    let (certificate, key) = authority.sign_for_clients(names, now).map_err(unusable)?;
    Ok(NodeCredentials { ca: authority.certificate_pem().to_owned(), certificate, key: key.pem })
}
