//! A loopback S3 bucket that answers after a delay, and counts requests. It ignores deletes.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, Weak};
use std::time::Duration;

use prost::bytes::Bytes;

use super::aging::Objects;

pub(crate) const URL: &str = "s3://bucket";
const PAGE_KEYS: usize = 1_000;

pub(crate) struct SlowStore {
    objects: RwLock<Objects>,
    /// A store that starts with objects discards writes, so that every run finds the same.
    is_writable: bool,
    delay: Duration,
    endpoint: String,
    requests: AtomicU64,
}

impl SlowStore {
    pub(crate) fn start(objects: Objects, delay: Duration) -> anyhow::Result<Arc<Self>> {
        // The default backlog would drop some of a restore's first connections.
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        let listener: TcpListener = socket.listen(1_024)?.into_std()?;
        listener.set_nonblocking(false)?;
        let endpoint = format!("http://{}", listener.local_addr()?);
        let (is_writable, objects) = (objects.is_empty(), RwLock::new(objects));
        let store = Arc::new(Self { objects, is_writable, delay, endpoint, requests: AtomicU64::new(0) });
        let shared = Arc::downgrade(&store);
        std::thread::spawn(move || {
            for (stream, store) in
                listener.incoming().flatten().map_while(|it| Some((it, Weak::upgrade(&shared)?)))
            {
                std::thread::spawn(move || store.serve(&stream));
            }
        });
        Ok(store)
    }

    /// The environment of a server that uses it.
    pub(crate) fn settings(&self) -> Vec<(String, String)> {
        let endpoint = self.endpoint.as_str();
        [
            ("AWS_ENDPOINT", endpoint),
            ("OUTLAST_BACKUP__ALLOW_UNENCRYPTED", "true"),
            ("AWS_ACCESS_KEY_ID", "bench"),
            ("AWS_SECRET_ACCESS_KEY", "bench"),
            ("NO_PROXY", "127.0.0.1"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into()
    }

    /// The number of requests since the last call.
    pub(crate) fn take_requests(&self) -> u64 {
        self.requests.swap(0, Ordering::Relaxed)
    }

    /// Answers requests until the connection closes.
    fn serve(&self, mut stream: &TcpStream) -> Option<()> {
        stream.set_nodelay(true).ok()?;
        let mut reader = BufReader::new(stream);
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                reader.read_line(&mut head).ok().filter(|count| *count > 0)?;
            }
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut content = vec![0; length.unwrap_or(0)];
            reader.read_exact(&mut content).ok()?;
            let (method, target) = (head.split(' ').next()?, head.split(' ').nth(1)?);
            let body = match (method, target.split_once('?')) {
                ("GET", Some((_, query))) => Some(self.list(&query.replace("%2F", "/")).into()),
                ("GET" | "HEAD", None) => {
                    self.objects.read().ok()?.get(target.strip_prefix("/bucket/")?).cloned()
                }
                ("PUT", None) if self.is_writable => {
                    let (mut objects, key) = (self.objects.write().ok()?, target.strip_prefix("/bucket/")?);
                    let is_taken = head.contains("if-none-match:") && objects.contains_key(key);
                    objects.extend((!is_taken).then(|| (key.to_owned(), Bytes::from(content))));
                    (!is_taken).then(Bytes::new)
                }
                _ => Some(Bytes::from_static(
                    b"<DeleteResult><Deleted><Key>any</Key></Deleted></DeleteResult>",
                )),
            };
            let (status, body) =
                body.map_or((if method == "PUT" { 412 } else { 404 }, Bytes::new()), |it| (200, it));
            let headers = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT";
            let mut response =
                format!("HTTP/1.1 {status} \r\n{headers}\r\nContent-Length: {}\r\n\r\n", body.len())
                    .into_bytes();
            if method != "HEAD" {
                response.extend_from_slice(&body);
            }
            self.requests.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(self.delay);
            stream.write_all(&response).ok()?;
        }
    }

    fn list(&self, query: &str) -> String {
        let [prefix, after, token] = ["prefix=", "start-after=", "continuation-token="]
            .map(|name| query.split('&').find_map(|pair| pair.strip_prefix(name)).unwrap_or_default());
        let from = format!("{}\0", prefix.max(after).max(token));
        let all = self.objects.read().unwrap_or_else(PoisonError::into_inner);
        let mut objects = all.range(from..).take_while(|(key, _)| key.starts_with(prefix));
        let (mut parts, mut last) = (Vec::new(), "");
        for (key, content) in objects.by_ref().take(PAGE_KEYS) {
            let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
            parts.push(format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", content.len()));
            last = key;
        }
        parts
            .extend(objects.next().map(|_| format!("<NextContinuationToken>{last}</NextContinuationToken>")));
        format!("<ListBucketResult>{}</ListBucketResult>", parts.concat())
    }
}
