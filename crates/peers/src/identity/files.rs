//! A node's identity files in `DATA_DIR/cluster`.
//!
//! | file | what | who has it |
//! |---|---|---|
//! | `identity.json` | cluster, number, name, own address, the nodes known last | each node |
//! | `ca.pem` | the CA's certificate | each node |
//! | `node.pem`, `node.key` | the node's certificate and private key | each node |
//! | `ca.key` | the CA's private key | nodes that let others join |
//! | `tokens/` | join tokens that were made here (`tokens`) | the same |
//! | `has-run` | marks that a WAL belongs to this identity | nodes that have run |
//! | `expelled` | marks that the node must never serve again | nodes that know they were removed |
//! | `clone` | blocks startup | copies of a node that another process was running |
//! | `retired/` | certificates and key under the previous CA | survivors of a recovery that replaced the CA |
//! | `recovery-plan.json` | blocks startup | nodes on which `cluster recover apply` is unfinished |
//!
//! Files are replaced atomically. `identity.json` is written last, and its presence marks a complete
//! identity. Only the process's owner can read the private keys.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::id::NodeId;
use platform::{Disk, Mode};
use runtime::observe::codes;
use serde::{Deserialize, Serialize};

use super::ca::{CertificateAuthority, NewKey, new_key};
use crate::Refusal;
use crate::credentials::{ClusterId, Identity, NodeCredentials, Unusable};

const IDENTITY: &str = "identity.json";
const CA: &str = "ca.pem";
const CA_KEY: &str = "ca.key";
const NODE: &str = "node.pem";
const NODE_KEY: &str = "node.key";
const HAS_RUN: &str = "has-run";
const EXPELLED: &str = "expelled";
const CLONE: &str = "clone";
/// The plan of an unfinished `cluster recover apply`, relative to the data directory.
pub const UNFINISHED_PLAN: &str = "cluster/recovery-plan.json";
/// The counterpart of `has-run` in the WAL directory.
const OWNER: &str = "owner";
/// Size limit of an identity file.
const FILE_BYTES_MAX: u64 = 1 << 20;
const SCHEMA: u32 = 1;

/// A node's identity and known peers, without its credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRecord {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The node's display name.
    pub name: String,
    /// Its advertised address, `HOST:PORT`.
    pub address: String,
    /// The last known addresses of the other nodes.
    pub nodes: BTreeMap<NodeId, String>,
    /// Removed nodes, whose connections are rejected.
    pub gone: BTreeSet<NodeId>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    schema: u32,
    cluster: String,
    node: u64,
    name: String,
    address: String,
    nodes: BTreeMap<u64, String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    gone: BTreeSet<u64>,
}

/// Who may read a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readers {
    All,
    OwnerAlone,
}

/// Access to the identity files of one data directory.
#[derive(Debug, Clone)]
pub struct Files {
    disk: Arc<dyn Disk>,
    data_dir: PathBuf,
    dir: PathBuf,
}

impl Files {
    /// The data directory need not exist.
    pub fn new(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        Self { disk, dir: data_dir.join("cluster"), data_dir: data_dir.to_owned() }
    }

    fn of_log(&self) -> Self {
        Self { dir: self.data_dir.join("log"), ..self.clone() }
    }

    /// Reads the node record. `None` if there is no identity and no node has run here with one.
    pub fn read(&self) -> Result<Option<NodeRecord>, Refusal> {
        let Some(text) = self.read_file(IDENTITY)? else {
            // Starting standalone would recreate data held elsewhere, and a new cluster would overwrite the
            // CA key.
            let has_run = self.ran_before()? || self.of_log().read_file(OWNER)?.is_some();
            let gone =
                || self.corrupt_file(IDENTITY, "the file is missing, but the node has run in a cluster");
            return if has_run { Err(gone()) } else { Ok(None) };
        };
        let written: Written =
            serde_json::from_str(&text).map_err(|error| self.corrupt_file(IDENTITY, &error.to_string()))?;
        if written.schema != SCHEMA {
            return Err(
                self.corrupt_file(IDENTITY, &format!("it has schema {}, not {SCHEMA}", written.schema))
            );
        }
        let cluster = ClusterId::parse(&written.cluster);
        Ok(Some(NodeRecord {
            cluster: cluster.ok_or_else(|| self.corrupt_file(IDENTITY, "its cluster id is invalid"))?,
            node: NodeId(written.node),
            name: written.name,
            address: written.address,
            nodes: written.nodes.into_iter().map(|(node, address)| (NodeId(node), address)).collect(),
            gone: written.gone.into_iter().map(NodeId).collect(),
        }))
    }

    /// Like [`Self::read`], but a missing identity is an error.
    pub(super) fn of_a_node(&self) -> Result<NodeRecord, Refusal> {
        self.read()?.ok_or_else(|| Refusal::new(&codes::NO_IDENTITY, "no node identity found"))
    }

    /// Loads the record's credentials.
    pub fn identity(&self, kept: &NodeRecord) -> Result<Identity, Refusal> {
        let retired = self.retired().read_identity(kept).ok().map(Box::new);
        Ok(Identity { retired, ..self.read_identity(kept)? })
    }

    fn retired(&self) -> Self {
        Self { dir: self.dir.join("retired"), ..self.clone() }
    }

    /// Stores the certificates and key of `previous`, with which the node can refuse peers that trust the old CA.
    pub fn retire(&self, previous: &Self) -> Result<(), Refusal> {
        for name in [CA, NODE, NODE_KEY] {
            if let Some(text) = previous.read_file(name)? {
                self.retired().write_file(name, &text, Readers::OwnerAlone)?;
            }
        }
        Ok(())
    }

    /// Whether the node has learned that it was removed from its cluster.
    pub fn is_expelled(&self) -> Result<bool, Refusal> {
        Ok(self.read_file(EXPELLED)?.is_some())
    }

    /// Durably records that the node was removed from its cluster.
    pub fn mark_expelled(&self) -> Result<(), Refusal> {
        let text = "This node was removed from its cluster. See `outlast explain OL-5017`.\n";
        self.write_file(EXPELLED, text, Readers::All)
    }

    /// Durably records that another process runs as this node. Returns the reason to stop.
    pub fn mark_clone(&self, kept: &NodeRecord) -> Refusal {
        let text = "Another process was running as this node. See `outlast explain OL-5280`.\n";
        let mut refusal = cloned(kept);
        if let Err(why) = self.write_file(CLONE, text, Readers::All) {
            refusal.text +=
                &format!("; do not start it again, because this could not be recorded: {}", why.text);
        }
        refusal
    }

    fn read_identity(&self, kept: &NodeRecord) -> Result<Identity, Refusal> {
        let credentials = NodeCredentials {
            ca: self.read_needed(CA)?,
            certificate: self.read_needed(NODE)?,
            key: self.read_needed(NODE_KEY)?,
        };
        let identity = Identity::new(kept.cluster, kept.node, kept.name.clone(), &credentials);
        identity.map_err(|error| self.unusable(&error))
    }

    /// The CA's certificate, PEM.
    pub fn ca_certificate(&self) -> Result<String, Refusal> {
        self.read_needed(CA)
    }

    /// The CA, if this node has its key and can admit others.
    pub fn authority(&self, kept: &NodeRecord) -> Result<Option<CertificateAuthority>, Refusal> {
        let Some(key) = self.read_file(CA_KEY)? else { return Ok(None) };
        let authority = CertificateAuthority::load(kept.cluster, self.read_needed(CA)?, &key);
        authority.map(Some).map_err(|error| self.unusable(&error))
    }

    /// Like [`Self::authority`], but a missing key is an error.
    pub(super) fn needed_authority(&self, kept: &NodeRecord) -> Result<CertificateAuthority, Refusal> {
        self.authority(kept)?
            .ok_or_else(|| Refusal::new(&codes::NO_IDENTITY, "the CA key (ca.key) is not on this node"))
    }

    /// Persists the CA key. Call it before persisting the identity that depends on it.
    pub(super) fn persist_ca_key(&self, authority: &CertificateAuthority) -> Result<(), Refusal> {
        self.write_file(CA_KEY, &authority.key_pem(), Readers::OwnerAlone)
    }

    /// Removes the CA key, if present. The removal becomes durable with the next file written.
    pub(super) fn forget_authority(&self) -> Result<(), Refusal> {
        self.remove_file(CA_KEY)
    }

    /// Persists an identity, as the last step of becoming a cluster member.
    pub(super) fn keep(&self, kept: &NodeRecord, credentials: &NodeCredentials) -> Result<(), Refusal> {
        // Remove a CA key left by an interrupted cluster creation.
        if let Some(key) = self.read_file(CA_KEY)?
            && CertificateAuthority::load(kept.cluster, credentials.ca.clone(), &key).is_err()
        {
            self.forget_authority()?;
        }
        self.write_file(NODE_KEY, &credentials.key, Readers::OwnerAlone)?;
        self.write_file(CA, &credentials.ca, Readers::All)?;
        self.write_file(NODE, &credentials.certificate, Readers::All)?;
        self.remember(kept)
    }

    /// Persists a new certificate for the node's existing key.
    pub(super) fn persist_certificate(&self, certificate: &str) -> Result<(), Refusal> {
        self.write_file(NODE, certificate, Readers::All)
    }

    /// Persists the node's name and address, and its peers' addresses.
    pub fn remember(&self, kept: &NodeRecord) -> Result<(), Refusal> {
        let written = Written {
            schema: SCHEMA,
            cluster: kept.cluster.to_string(),
            node: kept.node.0,
            name: kept.name.clone(),
            address: kept.address.clone(),
            nodes: kept.nodes.iter().map(|(node, address)| (node.0, address.clone())).collect(),
            gone: kept.gone.iter().map(|node| node.0).collect(),
        };
        let text = serde_json::to_string_pretty(&written)
            .map_err(|error| self.corrupt_file(IDENTITY, &error.to_string()))?;
        self.write_file(IDENTITY, &(text + "\n"), Readers::All)
    }

    /// Loads or creates the node's key. Every join attempt uses the same key, so that retries are recognised.
    pub(super) fn own_key(&self) -> Result<NewKey, Refusal> {
        if let Some(pem) = self.read_file(NODE_KEY)? {
            return NewKey::load(pem).map_err(|error| self.unusable(&error));
        }
        let key = new_key().map_err(|error| self.unusable(&error))?;
        self.write_file(NODE_KEY, &key.pem, Readers::OwnerAlone)?;
        Ok(key)
    }

    /// Rejects an identity whose WAL is missing. Call it before opening the WAL. With a new WAL, its replicas could
    /// contradict their earlier votes and acknowledgements. So could those of a clone, which is rejected too.
    pub fn check_data(&self, kept: &NodeRecord) -> Result<(), Refusal> {
        if self.read_file(CLONE)?.is_some() {
            return Err(cloned(kept));
        }
        let plan = self.data_dir.join(UNFINISHED_PLAN);
        if self.disk.exists(&plan).map_err(|error| self.failed("look for", &plan, &error))? {
            let text = format!("a cluster recovery was interrupted; its plan is in {}", plan.display());
            return Err(Refusal::new(&codes::CLUSTER_RECOVERY_UNFINISHED, text));
        }
        let is_ours = match (self.of_log().read_file(OWNER)?, self.read_file(HAS_RUN)?) {
            (Some(recorded), _) => recorded == owner(kept) && self.has_data()?,
            // An empty marker is from a version whose WAL recorded no owner.
            (None, Some(ran)) => ran.is_empty() && self.has_data()?,
            (None, None) => true,
        };
        if is_ours {
            return Ok(());
        }
        let NodeRecord { node, cluster, .. } = kept;
        let log = self.data_dir.join("log");
        let mut text = format!(
            "this is node {node} of cluster {cluster}, but {} is missing or belongs to another node",
            log.display()
        );
        if self.has_data()? {
            text += &format!(
                ": log/{OWNER} is missing or does not match. If you are certain that the node last ran with \
                 this WAL and that only that file is damaged, copy cluster/{HAS_RUN} over it"
            );
        }
        Err(Refusal::new(&codes::DATA_GONE, text))
    }

    /// Whether a node has run with this identity.
    pub fn ran_before(&self) -> Result<bool, Refusal> {
        Ok(self.read_file(HAS_RUN)?.is_some())
    }

    /// Binds the identity to the WAL. Call it after opening the WAL and before contacting other nodes.
    pub fn has_run(&self, kept: &NodeRecord) -> Result<(), Refusal> {
        let owner = owner(kept);
        if self.read_file(HAS_RUN)?.is_none_or(|ran| ran.is_empty()) {
            self.of_log().write_file(OWNER, &owner, Readers::All)?;
            self.write_file(HAS_RUN, &owner, Readers::All)?;
        }
        Ok(())
    }

    /// Whether a node has run in the data directory. An empty `log/` does not count: an unmounted disk leaves one.
    pub fn has_data(&self) -> Result<bool, Refusal> {
        let log = self.data_dir.join("log/format");
        self.disk.exists(&log).map_err(|error| self.failed("look for", &log, &error))
    }

    /// The file names in a subdirectory; empty if it does not exist.
    pub(super) fn list(&self, dir: &str) -> Result<Vec<String>, Refusal> {
        let path = self.dir.join(dir);
        match self.disk.list(&path) {
            Ok(paths) => {
                let name = |path: &PathBuf| Some(path.file_name()?.to_str()?.to_owned());
                Ok(paths.iter().filter_map(name).collect())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(self.failed("list", &path, &error)),
        }
    }

    /// Durably removes the files of a subdirectory.
    pub(super) fn empty(&self, dir: &str) -> Result<(), Refusal> {
        self.list(dir)?.iter().try_for_each(|name| self.remove_file(&format!("{dir}/{name}")))?;
        let path = self.dir.join(dir);
        match self.disk.sync_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            synced => synced.map_err(|error| self.failed("sync", &path, &error)),
        }
    }

    pub(super) fn remove_file(&self, name: &str) -> Result<(), Refusal> {
        let path = self.dir.join(name);
        match self.disk.remove(&path) {
            // Already removed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(|error| self.failed("remove", &path, &error)),
        }
    }

    /// A file's text; `None` if it does not exist.
    pub(super) fn read_file(&self, name: &str) -> Result<Option<String>, Refusal> {
        let path = self.dir.join(name);
        let failed = |error: io::Error| self.failed("read", &path, &error);
        let file = match self.disk.open(&path, Mode::Read) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed(error)),
        };
        let length = file.len().map_err(failed)?;
        if length > FILE_BYTES_MAX {
            return Err(self.corrupt_file(name, &format!("the file is too large ({length} bytes)")));
        }
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
        file.read_at(&mut bytes, 0).map_err(failed)?;
        runtime::text::decode(&bytes)
            .exact()
            .map(Some)
            .map_err(|why| self.corrupt_file(name, &why.to_string()))
    }

    fn read_needed(&self, name: &str) -> Result<String, Refusal> {
        self.read_file(name)?.ok_or_else(|| self.corrupt_file(name, "the file is missing"))
    }

    /// Replaces a file atomically and durably.
    pub(super) fn write_file(&self, name: &str, text: &str, readers: Readers) -> Result<(), Refusal> {
        let path = self.dir.join(name);
        let unfinished = self.dir.join(format!("{name}.new"));
        let dir = path.parent().unwrap_or(&self.dir).to_owned();
        let mode = match readers {
            Readers::All => Mode::Create,
            Readers::OwnerAlone => Mode::CreatePrivate,
        };
        let write = || {
            self.disk.create_dir_all(&dir)?;
            // A temporary file left by a crash may be readable by others.
            if self.disk.exists(&unfinished)? {
                self.disk.remove(&unfinished)?;
            }
            let file = self.disk.open(&unfinished, mode)?;
            file.write_at(text.as_bytes(), 0)?;
            file.sync_all()?;
            self.disk.rename(&unfinished, &path)?;
            // Also sync the entries of new directories, up to the data directory's parent.
            let above = dir.ancestors().take_while(|above| above.starts_with(&self.data_dir));
            let beside = self.data_dir.parent().filter(|parent| !parent.as_os_str().is_empty());
            above.chain(beside).try_for_each(|dir| self.disk.sync_dir(dir))
        };
        write().map_err(|error: io::Error| self.failed("write", &path, &error))
    }

    /// Reports an I/O error. The identity may be intact, so the error must not suggest discarding it.
    fn failed(&self, what: &str, path: &Path, error: &io::Error) -> Refusal {
        Refusal::new(&codes::DATA_DIR_UNUSABLE, format!("{what} {}: {error}", path.display()))
    }

    fn corrupt_file(&self, name: &str, why: &str) -> Refusal {
        Refusal::new(&codes::IDENTITY_UNUSABLE, format!("{}: {why}", self.dir.join(name).display()))
    }

    fn unusable(&self, error: &Unusable) -> Refusal {
        Refusal::new(&codes::IDENTITY_UNUSABLE, format!("{}: {error}", self.dir.display()))
    }
}

fn cloned(NodeRecord { name, .. }: &NodeRecord) -> Refusal {
    let text =
        format!("this is a clone of node {name:?}: its peers found another process with the same identity");
    Refusal::new(&codes::NODE_CLONED, text)
}

fn owner(kept: &NodeRecord) -> String {
    format!("node {} of cluster {}\n", kept.node, kept.cluster)
}
