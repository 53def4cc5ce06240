//! Tests a server's responses before its node has loaded its data.
//!
//! Startup is paused where it locks the WAL.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use platform::{Disk, File, Lock, LockError, Mode};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, Notify};

use super::*;

/// A disk on which locking blocks while `gate` is held.
#[derive(Debug)]
struct Gated {
    disk: SimDisk,
    reached: Notify,
    gate: Mutex<()>,
}

impl Disk for Gated {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, mode)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        self.disk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.disk.free_bytes(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        self.reached.notify_one();
        drop(self.gate.blocking_lock());
        self.disk.lock(path)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_healthy_while_it_starts_and_ready_only_when_queries_work() {
    // A server reports its port only after startup, so pick one on an address that other tests do not use.
    let free = TcpListener::bind("127.0.0.2:0").await.expect("a free port");
    let client = Client(free.local_addr().expect("it is bound"));
    drop(free);
    let mut config = config();
    config.http.listen = vec![client.0];
    let gated = Arc::new(Gated { disk: SimDisk::new(1), reached: Notify::new(), gate: Mutex::new(()) });
    let held = gated.gate.lock().await;
    let gated_platform = Platform { disk: Arc::<Gated>::clone(&gated), ..platform(&gated.disk) };

    let starting = async { Server::start(config, gated_platform).await.expect("it starts") };
    let probe = async {
        gated.reached.notified().await;
        assert_eq!(client.get("/healthz").await.0, 200);
        for path in ["/readyz", "/api/v1/hubs"] {
            let (status, body) = client.get(path).await;
            assert_eq!((status, body["code"].as_str()), (503, Some("OL-4004")), "{path}: {body}");
        }
        drop(held);
        while client.get("/readyz").await.0 != 200 {}
        assert_eq!(client.get("/api/v1/hubs").await.0, 200);
    };
    let both = Box::pin(async { tokio::join!(starting, probe) });
    let (server, ()) = tokio::time::timeout(Duration::from_secs(60), both).await.expect("it gets ready");
    server.stop().await.expect("it stops");
}
