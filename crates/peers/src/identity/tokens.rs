//! Join tokens, each of which admits one node until it expires.
//!
//! A token holds the issuer's id and address, the CA fingerprint, a random secret, the expiry and a checksum
//! against copying errors. The issuer stores only the secret's hash, in `cluster/tokens/HASH.json`. A token
//! is bound to the first key presented with it, so only that node can retry.

use std::time::Duration;

use base64_simd::URL_SAFE_NO_PAD;
use engine::id::NodeId;
use platform::Entropy;
use prost::Message as _;
use runtime::observe::codes;
use serde::{Deserialize, Serialize};

use super::files::{Files, Readers};
use crate::Refusal;
use crate::credentials::{ClusterId, Fingerprint};

const SECRET_BYTES: usize = 32;
const CHECK_BYTES: usize = 4;
/// Maximum valid tokens, which exceeds the nodes that any cluster adds in a day.
const TOKENS_MAX: usize = 1_000;
const DIR: &str = "tokens";

/// A decoded join token.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The issuer's address, `HOST:PORT`.
    pub address: String,
    /// The fingerprint of the cluster's CA.
    pub fingerprint: Fingerprint,
    /// The wall-clock expiry time.
    pub expires: Duration,
    /// The issuer, which is the only node that may receive the secret.
    pub(super) maker: (ClusterId, NodeId),
    pub(super) secret: [u8; SECRET_BYTES],
}

impl std::fmt::Debug for JoinToken {
    /// Omits the secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinToken").field("address", &self.address).finish_non_exhaustive()
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireToken {
    #[prost(string, tag = "1")]
    address: String,
    #[prost(bytes = "vec", tag = "2")]
    fingerprint: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    secret: Vec<u8>,
    /// Seconds since 1970.
    #[prost(uint64, tag = "4")]
    expires: u64,
    #[prost(bytes = "vec", tag = "5")]
    cluster: Vec<u8>,
    #[prost(uint64, tag = "6")]
    node: u64,
}

impl JoinToken {
    /// The token's text form.
    pub fn encode(&self) -> String {
        let (cluster, node) = self.maker;
        let wire = WireToken {
            address: self.address.clone(),
            fingerprint: self.fingerprint.0.to_vec(),
            secret: self.secret.to_vec(),
            expires: self.expires.as_secs(),
            cluster: cluster.0.to_vec(),
            node: node.0,
        };
        let mut bytes = wire.encode_to_vec();
        bytes.extend_from_slice(&check(&bytes));
        URL_SAFE_NO_PAD.encode_to_string(&bytes)
    }

    /// Parses the text form.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let parsed = || {
            let bytes = URL_SAFE_NO_PAD.decode_to_vec(text.trim()).ok()?;
            let (body, digits) = bytes.split_at_checked(bytes.len().checked_sub(CHECK_BYTES)?)?;
            let wire = WireToken::decode(body).ok().filter(|_| check(body) == digits)?;
            Some(Self {
                address: wire.address,
                fingerprint: Fingerprint(wire.fingerprint.try_into().ok()?),
                maker: (ClusterId(wire.cluster.try_into().ok()?), NodeId(wire.node)),
                secret: wire.secret.try_into().ok()?,
                expires: Duration::from_secs(wire.expires),
            })
        };
        parsed().ok_or_else(|| {
            Refusal::new(&codes::JOIN_TOKEN_INVALID, "the join token is invalid or incomplete")
        })
    }

    /// Fails if the token has expired, which a wrong clock can also cause.
    pub(super) fn check_time(&self, now: Duration) -> Result<(), Refusal> {
        check_time(self.expires.as_secs(), now)
    }
}

fn check(body: &[u8]) -> [u8; CHECK_BYTES] {
    let [a, b, c, d, ..] = *blake3::hash(body).as_bytes();
    [a, b, c, d]
}

fn check_time(expires: u64, now: Duration) -> Result<(), Refusal> {
    if now.as_secs() < expires {
        return Ok(());
    }
    let ago = now.as_secs() - expires;
    let text = format!(
        "the token expired {ago} seconds ago by this machine's clock: create a new one, or check the clock"
    );
    Err(Refusal::new(&codes::JOIN_TOKEN_EXPIRED, text))
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    schema: u32,
    /// Seconds since 1970.
    expires: u64,
    /// A hash of the public key that it was used with.
    used_by: Option<String>,
    /// The member that its holder may replace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
}

fn file_of(secret: &[u8]) -> String {
    format!("{DIR}/{}.json", blake3::hash(secret).to_hex())
}

fn store(files: &Files, name: &str, stored: &Stored) -> Result<(), Refusal> {
    let text = serde_json::to_string(stored).expect("numbers and texts are JSON");
    files.write_file(name, &(text + "\n"), Readers::OwnerAlone)
}

fn load(files: &Files, name: &str) -> Result<Option<Stored>, Refusal> {
    let Some(text) = files.read_file(name)? else { return Ok(None) };
    let unusable = |error| Refusal::new(&codes::IDENTITY_UNUSABLE, format!("cluster/{name}: {error}"));
    serde_json::from_str(&text).map(Some).map_err(unusable)
}

/// Creates a token that lasts `valid` from `now`, and deletes expired ones. The directory must have the CA
/// key.
pub fn make(
    files: &Files,
    valid: Duration,
    now: Duration,
    entropy: &dyn Entropy,
) -> Result<JoinToken, Refusal> {
    make_for(files, None, valid, now, entropy)
}

/// Like [`make`]. With `replaces`, the token admits only a node that rejoins under that name.
pub fn make_for(
    files: &Files,
    replaces: Option<&str>,
    valid: Duration,
    now: Duration,
    entropy: &dyn Entropy,
) -> Result<JoinToken, Refusal> {
    replaces.map(super::bootstrap::check_name).transpose()?;
    let kept = files.of_a_node()?;
    files.needed_authority(&kept)?;
    let mut live = 0;
    // Other tokens may be created concurrently.
    for name in files.list(DIR)?.iter().filter(|name| name.ends_with(".json")) {
        let name = format!("{DIR}/{name}");
        // Also delete corrupt or partial token files.
        match load(files, &name) {
            Ok(Some(stored)) if now.as_secs() < stored.expires => live += 1,
            Ok(_) | Err(_) => files.remove_file(&name)?,
        }
    }
    if live >= TOKENS_MAX {
        return Err(Refusal::new(&codes::JOIN_REFUSED, format!("too many active join tokens ({live})")));
    }
    let mut secret = [0; SECRET_BYTES];
    entropy.fill(&mut secret);
    let fingerprint = files.identity(&kept)?.fingerprint();
    let maker = (kept.cluster, kept.node);
    let token = JoinToken { address: kept.address, fingerprint, maker, secret, expires: now + valid };
    let stored = Stored {
        schema: 1,
        expires: token.expires.as_secs(),
        used_by: None,
        replaces: replaces.map(str::to_owned),
    };
    store(files, &file_of(&secret), &stored)?;
    Ok(token)
}

/// Revokes all tokens that this node issued.
pub(super) fn end_all(files: &Files) -> Result<(), Refusal> {
    files.empty(DIR)
}

/// Binds a token to the key of the node that presents it. The caller must serialise calls. `replaces` is the member
/// that the node asks to replace.
pub(super) fn use_up(
    files: &Files,
    secret: &[u8],
    public_key: &[u8],
    replaces: Option<&str>,
    now: Duration,
) -> Result<(), Refusal> {
    let name = file_of(secret);
    let invalid = |text: &str| Refusal::new(&codes::JOIN_TOKEN_INVALID, text);
    let mut stored = load(files, &name)?.ok_or_else(|| invalid("this node did not issue the token"))?;
    check_time(stored.expires, now)?;
    match (stored.replaces.as_deref(), replaces) {
        (Some(allowed), requested) if requested != Some(allowed) => {
            return Err(invalid(&format!("this token only works with `--name {allowed} --rejoin`")));
        }
        (None, Some(name)) => {
            return Err(invalid(&format!(
                "this token cannot replace a member; create one with `outlast cluster token --rejoin {name}`"
            )));
        }
        _ => {}
    }
    let key = blake3::hash(public_key).to_hex().to_string();
    match &stored.used_by {
        Some(used_by) if *used_by == key => Ok(()),
        Some(_) => Err(invalid("another node has joined with this token")),
        None => {
            stored.used_by = Some(key);
            store(files, &name, &stored)
        }
    }
}
