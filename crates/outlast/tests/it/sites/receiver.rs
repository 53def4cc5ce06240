//! An HTTP endpoint for webhooks and site probes. It records each post with its arrival time.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver as Posts, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Instant;

use hmac::{Hmac, KeyInit as _, Mac as _};
use serde_json::Value;

use crate::program::DEADLINE;

/// More events than any test waits for.
const EVENTS_WAITING_MAX: usize = 1 << 16;

/// A test webhook receiver.
pub(crate) struct Receiver {
    url: String,
    agrees: Arc<AtomicBool>,
    posts: Posts<(Instant, Value)>,
    taken: Vec<(Instant, Value)>,
}

impl Receiver {
    /// Listens on a free port until the tests end, and does not check signatures.
    pub(crate) fn start() -> Self {
        Self::listen(None)
    }

    /// Like [`Self::start`], but [`Self::wait_for`] fails at a post that is not signed with `key`.
    pub(crate) fn verifying(key: &'static [u8]) -> Self {
        Self::listen(Some(key))
    }

    fn listen(key: Option<&'static [u8]>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let url = format!("http://{}/hook", listener.local_addr().expect("it is bound"));
        let (send, posts) = sync_channel(EVENTS_WAITING_MAX);
        let agrees = Arc::new(AtomicBool::new(true));
        let is_fine = Arc::clone(&agrees);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (send, is_fine) = (send.clone(), Arc::clone(&is_fine));
                std::thread::spawn(move || serve(stream, &send, &is_fine, key));
            }
        });
        Self { url, agrees, posts, taken: Vec::new() }
    }

    /// Sets whether posts get 204, the default, or 503.
    pub(crate) fn agrees(&self, agrees: bool) {
        self.agrees.store(agrees, Ordering::SeqCst);
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Waits for the first matching event, which may have arrived earlier, and returns it with its arrival time.
    pub(crate) fn wait_for(&mut self, what: &str, wanted: impl Fn(&Value) -> bool) -> (Instant, Value) {
        let began = Instant::now();
        let mut looked_at = 0;
        loop {
            if let Some(found) = self.taken[looked_at..].iter().find(|(_, event)| wanted(event)) {
                return found.clone();
            }
            looked_at = self.taken.len();
            match self.posts.recv_timeout(DEADLINE.saturating_sub(began.elapsed())) {
                Ok((_, Value::Null)) => panic!("a post has no valid signature"),
                Ok(post) => self.taken.push(post),
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    panic!("not in {DEADLINE:?}: {what}; there is {:?}", self.taken)
                }
            }
        }
    }
}

fn is_signed(key: &[u8], headers: &BTreeMap<String, String>, body: &[u8]) -> bool {
    let mut mac = Hmac::<sha2::Sha256>::new_from_slice(key).expect("a key of any length will do");
    mac.update(format!("{}.{}.", headers["webhook-id"], headers["webhook-timestamp"]).as_bytes());
    mac.update(body);
    let expected = format!("v1,{}", base64_simd::STANDARD.encode_to_string(mac.finalize().into_bytes()));
    headers.get("webhook-signature") == Some(&expected)
}

/// Answers posts of one connection until it ends.
fn serve(
    mut stream: TcpStream,
    posts: &SyncSender<(Instant, Value)>,
    agrees: &AtomicBool,
    key: Option<&[u8]>,
) {
    let mut reader = BufReader::new(stream.try_clone().expect("a socket can be shared"));
    loop {
        let mut headers = BTreeMap::new();
        loop {
            let mut line = String::new();
            if reader.read_line(&mut line).is_ok_and(|read| read > 0) {
                if line.trim().is_empty() {
                    break;
                }
                headers.extend(
                    line.split_once(':')
                        .map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned())),
                );
            } else {
                return;
            }
        }
        let mut body = vec![0; headers.get("content-length").map_or(0, |it| it.parse().expect("a length"))];
        if reader.read_exact(&mut body).is_err() {
            return;
        }
        let event: Value = serde_json::from_slice(&body).expect("events are JSON");
        let is_probe = headers.get("outlast-probe").is_some_and(|it| it == "fail-back");
        assert_eq!(is_probe, event.get("to").is_some(), "only a probe is marked as one");
        let event = if key.is_none_or(|key| is_signed(key, &headers, &body)) { event } else { Value::Null };
        let answer = match agrees.load(Ordering::SeqCst) {
            true => "HTTP/1.1 204 No Content\r\n\r\n",
            false => "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n",
        };
        // The channel closes when the test ends.
        if posts.send((Instant::now(), event)).is_err() || stream.write_all(answer.as_bytes()).is_err() {
            return;
        }
    }
}
