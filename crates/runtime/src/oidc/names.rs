//! The names of OIDC callers in the audit log and in approval requests.

use engine::catalog::is_node_name;

const DIGEST_BYTES: usize = 8;
/// What the digest leaves of a name's 64 bytes.
const READABLE_MAX: usize = 47;

fn digest(claim: &str) -> String {
    hex::encode(&blake3::hash(claim.as_bytes()).as_bytes()[..DIGEST_BYTES])
}

/// A name that the audit log accepts. Each provider has its own prefix, and a rewritten claim ends in a digest, so
/// that none collide.
pub(super) fn caller_name(section: &str, claim: &str) -> String {
    let name = format!("oidc.{claim}");
    if section.is_empty() && is_node_name(&name) {
        return name;
    }
    let prefix = if section.is_empty() { "oidc-".to_owned() } else { format!("oidc_{section}.") };
    let plain = |letter: char| if letter.is_ascii_alphanumeric() || letter == '.' { letter } else { '_' };
    let claimed =
        claim.strip_prefix("system:serviceaccount:").filter(|_| !section.is_empty()).unwrap_or(claim);
    let readable: String = prefix.chars().chain(claimed.chars().map(plain)).take(READABLE_MAX).collect();
    format!("{readable}-{}", digest(claim))
}

/// The section of the provider that issued an OIDC caller's name.
pub(super) fn section(name: &str) -> &str {
    name.strip_prefix("oidc_").and_then(|it| it.split('.').next()).unwrap_or_default()
}

/// Identifies the person behind a caller's name, whichever provider issued the claim. `None` if no OIDC caller can
/// have this name.
pub fn person(name: &str) -> Option<String> {
    if let Some(claim) = name.strip_prefix("oidc.") {
        return Some(digest(claim));
    }
    let (_, suffix) = name.strip_prefix("oidc")?.strip_prefix(['-', '_'])?.rsplit_once('-')?;
    hex::decode(suffix).is_ok_and(|it| it.len() == DIGEST_BYTES).then(|| suffix.to_owned())
}
