//! `outlast instance check-code`: replays histories on a candidate worker that connects to the command.
//!
//! `source` and `export` read the histories, `ingress` replays and judges them, and `report` groups the verdicts.

mod export;
mod report;
mod source;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use api::args::duration;
use clap::Args;
use futures_util::{StreamExt as _, TryStreamExt as _};
use ingress::grpc::code_check::{CodeCheck, IN_FLIGHT_MAX, Verdict};
use tokio::net::TcpListener;
use tokio::time::{Instant, MissedTickBehavior};

use self::report::Report;
use self::source::{Histories, Selected};
use super::filter::Filter;
use crate::args::Global;
use crate::failed::{Exit, Failed};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Arguments of `outlast instance check-code`.
#[derive(Debug, Args)]
pub(crate) struct CheckCode {
    /// Where the candidate worker connects, in place of the server: HOST:PORT
    #[arg(long, value_name = "ADDRESS")]
    listen: String,
    /// Listen beyond loopback. There is no TLS or authentication: any caller can read the histories
    #[arg(long)]
    insecure: bool,
    /// Read the instances from a file of `hub export`, or - for standard input. Of the filters, only --status, --name and
    /// --prefix apply
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    #[command(flatten)]
    filter: Filter,
    /// Pass although the worker's SDK hides some mismatches
    #[arg(long)]
    allow_unverified: bool,
    /// How long to wait for the worker to connect or respond, and for an unavailable hub
    #[arg(long, value_parser = duration::parse, default_value = "60s", value_name = "DURATION")]
    timeout: Duration,
}

impl CheckCode {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (listener, address) = self.bind().await?;
        let histories = match &self.from {
            Some(path) => export::read(path, self.filter.into())?,
            None => {
                source::hub(self.filter.with_fixed_times(global).await?.into(), self.timeout, global).await?
            }
        };
        let check = CodeCheck::listen(listener, self.timeout);
        global.hint(&format!("connect the candidate worker to {address}"));
        let mut report = Report::default();
        let replayed = replay(histories, &check, &mut report, global).await;
        report.finish(&check, replayed, self.allow_unverified, global)
    }

    async fn bind(&self) -> Result<(TcpListener, SocketAddr), Failed> {
        let unusable = |error| {
            Failed::usage(format!("cannot listen on {:?}: {error}", self.listen))
                .next("give a free port of this machine, such as --listen 127.0.0.1:4011")
        };
        let addresses = Vec::from_iter(tokio::net::lookup_host(&self.listen).await.map_err(unusable)?);
        if !self.insecure {
            check_loopback(&addresses)?;
        }
        let listener = TcpListener::bind(addresses.as_slice()).await.map_err(unusable)?;
        let address = listener.local_addr().map_err(unusable)?;
        Ok((listener, address))
    }
}

fn check_loopback(addresses: &[SocketAddr]) -> Result<(), Failed> {
    let Some(open) = addresses.iter().find(|it| !it.ip().is_loopback()) else { return Ok(()) };
    Err(Failed::usage(format!("any caller of {open} could read the histories"))
        .next("listen on 127.0.0.1, or pass --insecure on a network that you trust"))
}

/// Replays until the histories end or the worker is gone. Reads ahead, so that the worker does not wait for the source.
async fn replay(
    histories: Histories<'_>,
    check: &CodeCheck,
    report: &mut Report,
    global: &Global,
) -> Result<(), Failed> {
    let histories = histories.take_while(|_| std::future::ready(check.stopped().is_none()));
    let verdicts = histories.map_ok(async |Selected { history, unreadable }| {
        let verdict = match unreadable {
            None => check.replay(&history).await,
            Some(why) => Verdict::Unchecked(why),
        };
        Ok((history.instance, history.name, verdict))
    });
    let mut verdicts = pin!(verdicts.try_buffer_unordered(usize::from(IN_FLIGHT_MAX) * 2));
    let mut progress = tokio::time::interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
    progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = progress.tick() => global.hint(&report.progress(check)),
            next = verdicts.try_next() => match next? {
                Some((instance, name, verdict)) => report.add(instance, name, verdict),
                None => return Ok(()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_beyond_loopback_is_refused() {
        let addresses = ["127.0.0.1:1", "[::1]:1", "0.0.0.0:1"].map(|it| it.parse().unwrap());
        assert_eq!(check_loopback(&addresses[..2]), Ok(()));
        assert_eq!(check_loopback(&addresses).unwrap_err().exit(), Exit::Usage);
    }
}
