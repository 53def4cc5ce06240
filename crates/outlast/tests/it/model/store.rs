//! An S3 server in memory that fails on request. It identifies a cluster by its user agent.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use jiff::Timestamp;

/// Ends a fault of all clusters, because an operation may wait for the store. No check depends on the duration.
const FAULT_DURATION: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// Every request fails.
    Outage,
    /// Writes are denied.
    ReadOnly,
    /// The first write of each object takes effect, but reports an error.
    LostReplies,
}

enum Scope {
    AllUntil(Instant),
    Cluster(String),
}

#[derive(Default)]
struct State {
    /// By `bucket/key`.
    objects: BTreeMap<String, Vec<u8>>,
    /// The buckets that no cluster can reach.
    lost: BTreeSet<String>,
    fault: Option<(Fault, Scope)>,
    log: Vec<(Timestamp, String)>,
    /// By cluster; see [`Store::deny`].
    denied: BTreeMap<String, Vec<String>>,
    /// The objects in an archive tier.
    archived: BTreeSet<String>,
    lists_backwards: bool,
    is_closed: bool,
}

pub(crate) struct Store {
    pub(crate) address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Store {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let store = Self { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = Arc::clone(&store.state);
        std::thread::spawn(move || {
            for stream in listener.incoming().take_while(|_| !state.lock().unwrap().is_closed).flatten() {
                let state = Arc::clone(&state);
                std::thread::spawn(move || serve(&stream, &state));
            }
        });
        store
    }

    /// Sets or ends a fault of all clusters.
    pub(super) fn set_fault(&self, fault: Option<Fault>) {
        self.state.lock().unwrap().fault =
            fault.map(|it| (it, Scope::AllUntil(Instant::now() + FAULT_DURATION)));
    }

    /// Replaces the fault by one that affects only this cluster, and does not end by itself.
    pub(super) fn set_fault_of(&self, cluster: &str, fault: Option<Fault>) {
        self.state.lock().unwrap().fault = fault.map(|it| (it, Scope::Cluster(cluster.to_owned())));
    }

    pub(super) fn set_lost(&self, bucket: &str, is_lost: bool) {
        let lost = &mut self.state.lock().unwrap().lost;
        lost.remove(bucket);
        lost.extend(is_lost.then(|| bucket.to_owned()));
    }

    /// Whether a text names a bucket that is lost.
    pub(super) fn names_lost(&self, text: &str) -> bool {
        let lost = &self.state.lock().unwrap().lost;
        text.split([' ', ',', ';']).filter_map(|it| it.strip_prefix("s3://")).any(|it| lost.contains(it))
    }

    /// Denies the requests of a cluster whose first line, in lower case, has all these texts. No texts deny nothing.
    pub(crate) fn deny(&self, cluster: &str, texts: &[&str]) {
        self.state
            .lock()
            .unwrap()
            .denied
            .insert(cluster.to_owned(), texts.iter().map(|it| (*it).to_owned()).collect());
    }

    pub(crate) fn keys(&self) -> Vec<String> {
        self.state.lock().unwrap().objects.keys().cloned().collect()
    }

    pub(crate) fn put_empty(&self, key: String) {
        self.state.lock().unwrap().objects.insert(key, Vec::new());
    }

    pub(crate) fn lose(&self, key: &str) {
        self.state.lock().unwrap().objects.remove(key);
    }

    /// Moves the existing objects whose keys contain `text` to an archive tier.
    pub(crate) fn archive(&self, text: &str) {
        let keys = self.keys().into_iter().filter(|it| it.contains(text));
        self.state.lock().unwrap().archived.extend(keys);
    }

    pub(crate) fn list_backwards(&self) {
        self.state.lock().unwrap().lists_backwards = true;
    }

    /// Writes each bucket as a directory store, and the requests beside them.
    pub(super) fn save(&self, directory: &Path) -> std::io::Result<()> {
        for (key, content) in &self.state.lock().unwrap().objects {
            let path = directory.join(key);
            std::fs::create_dir_all(path.parent().unwrap())?;
            std::fs::write(path, content)?;
        }
        let state = self.state.lock().unwrap();
        let lines = state.log.iter().map(|(at, line)| format!("{at:.6} {line}"));
        std::fs::write(directory.with_extension("log"), String::from_iter(lines))
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.state.lock().unwrap().is_closed = true;
        // Wakes the listener's thread.
        drop(TcpStream::connect(self.address));
    }
}

#[derive(Default)]
struct Request {
    line: String,
    cluster: String,
    is_create: bool,
    body: Vec<u8>,
}

/// Answers requests until the connection closes.
fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> Option<()> {
    let (mut reader, mut header) = (BufReader::new(stream), String::new());
    loop {
        let mut request = Request::default();
        reader.read_line(&mut request.line).ok()?;
        loop {
            header.clear();
            reader.read_line(&mut header).ok().filter(|count| *count > 0)?;
            if let Some(length) = header.strip_prefix("content-length: ") {
                request.body = vec![0; length.trim_end().parse().ok()?];
            } else if let Some(name) = header.strip_prefix("user-agent: ") {
                request.cluster.push_str(name.trim_end());
            } else if header == "\r\n" {
                break;
            }
            request.is_create |= header.starts_with("if-none-match: *");
        }
        reader.read_exact(&mut request.body).ok()?;
        let (status, body) = state.lock().unwrap().respond(&request);
        let Request { line, cluster, .. } = &request;
        state.lock().unwrap().log.push((Timestamp::now(), format!("{cluster} {status} {line}")));
        let mut response =
            format!("HTTP/1.1 {status} \r\nETag: \"1\"\r\nContent-Length: {}\r\n\r\n", body.len())
                .into_bytes();
        if !line.starts_with("HEAD") {
            response.extend(body);
        }
        stream.write_all(&response).ok()?;
    }
}

impl State {
    fn respond(&mut self, Request { line, cluster, is_create, body }: &Request) -> (u16, Vec<u8>) {
        if let Some(texts) = self.denied.get(cluster).filter(|it| !it.is_empty())
            && texts.iter().all(|it| line.replace("%2F", "/").to_lowercase().contains(it))
        {
            return (403, Vec::new());
        }
        let mut words = line.split(' ');
        let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let key = &path[1..];
        let bucket = key.split_once('/').map_or(key, |it| it.0);
        let fault = self.fault.as_ref().filter(|(_, scope)| match scope {
            Scope::AllUntil(end) => Instant::now() < *end,
            Scope::Cluster(name) => name == cluster,
        });
        let fault = if self.lost.contains(bucket) { Some(Fault::Outage) } else { fault.map(|it| it.0) };
        let status = match (method, fault) {
            (_, Some(Fault::Outage)) => 503,
            ("GET", _) if key == bucket => return (200, self.list(bucket, query).into_bytes()),
            ("GET", _) if self.archived.contains(key) => {
                return (403, b"<Error><Code>InvalidObjectState</Code></Error>".to_vec());
            }
            ("GET" | "HEAD", _) => {
                return self.objects.get(key).map_or((404, Vec::new()), |it| (200, it.clone()));
            }
            (_, Some(Fault::ReadOnly)) => 403,
            ("PUT", _) if *is_create && self.objects.contains_key(key) => 412,
            ("PUT", fault) => match (self.objects.insert(key.to_owned(), body.clone()), fault) {
                (None, Some(Fault::LostReplies)) => 500,
                _ => 200,
            },
            ("DELETE", _) => self.objects.remove(key).map_or(404, |_| 204),
            ("POST", _) => {
                return (200, self.delete_many(bucket, &String::from_utf8_lossy(body)).into_bytes());
            }
            _ => 501,
        };
        (status, Vec::new())
    }

    fn list(&self, bucket: &str, query: &str) -> String {
        let query = query.replace("%2F", "/");
        let [prefix, after] = ["prefix=", "start-after="]
            .map(|name| query.split('&').find_map(|pair| pair.strip_prefix(name)).unwrap_or_default());
        let prefix = format!("{bucket}/{prefix}");
        let objects = self.objects.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        let objects = objects.map(|(key, content)| (&key[bucket.len() + 1..], content));
        let entries = objects.filter(|(key, _)| *key > after).map(|(key, content)| {
            let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
            format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", content.len())
        });
        let mut entries = Vec::from_iter(entries);
        if self.lists_backwards {
            entries.reverse();
        }
        format!("<ListBucketResult>{}</ListBucketResult>", entries.concat())
    }

    fn delete_many(&mut self, bucket: &str, request: &str) -> String {
        let keys: BTreeSet<&str> =
            request.split("<Key>").skip(1).filter_map(|it| it.split('<').next()).collect();
        for key in &keys {
            self.objects.remove(&format!("{bucket}/{key}"));
        }
        let entries = keys.iter().map(|key| format!("<Deleted><Key>{key}</Key></Deleted>"));
        format!("<DeleteResult>{}</DeleteResult>", String::from_iter(entries))
    }
}
