//! Runs a server in this process: logging, startup, signals and graceful shutdown.
//!
//! `errors` turns startup and shutdown failures into errors for the user. `launcher` switches binaries in an upgrade.

mod errors;
mod launcher;

use std::io::IsTerminal;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cli::args::Global;
use cli::endpoints::{Endpoints, marked};
use cli::failed::{Exit, Failed};
use cli::output::note;
use node::Platform;
use operations::upgrade::agent;
use operations::upgrade::binaries::Binaries;
use platform::real::Allocator;
use runtime::config::Loaded;
use runtime::observe::log::{self, Output};
use sd_notify::NotifyState;
use server::Server;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Why the server stopped.
enum Stopped {
    Exit(Exit),
    /// An upgrade has selected another binary.
    Restart,
}

/// Runs until SIGINT or SIGTERM, then shuts down gracefully.
pub(crate) fn run(mut loaded: Loaded, global: &Global) -> Result<Exit, Failed> {
    let binaries = launcher::binaries(&loaded.config);
    if let Some(exit) = launcher::run(&binaries)? {
        return Ok(exit);
    }
    let data = loaded.config.node.data_dir.clone();
    node::lifecycle::location::restore(&Platform::real().disk, &mut loaded)
        .map_err(|refusal| cli::commands::cluster::failed(&data.display().to_string(), &refusal))?;
    install_log(&loaded, global)?;
    let Platform { disk, clock, .. } = Platform::real();
    partition::panics::install(disk, clock, &data);
    platform::real::raise_descriptors_max();
    let runtime = ingress::runtime(&mut tokio::runtime::Builder::new_multi_thread());
    let runtime =
        runtime.map_err(|error| Failed::local(format!("cannot start the async runtime: {error}")))?;
    let ended = runtime.block_on(live(loaded, &data, &binaries, global.quiet));
    // Remaining tasks have already had their grace period.
    runtime.shutdown_timeout(Duration::from_secs(1));
    match ended? {
        Stopped::Exit(exit) => Ok(exit),
        Stopped::Restart => launcher::restart(&binaries),
    }
}

async fn live(loaded: Loaded, data: &Path, binaries: &Binaries, is_quiet: bool) -> Result<Stopped, Failed> {
    let system = |error| Failed::local(format!("cannot install a signal handler: {error}"));
    let mut interrupt = signal(SignalKind::interrupt()).map_err(system)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(system)?;
    // Tools that rotate logs or renew certificates send this. Only at a terminal does it mean that the owner has gone.
    let is_at_terminal = std::io::stdin().is_terminal() || std::io::stderr().is_terminal();
    let _ignored = (!is_at_terminal).then(|| signal(SignalKind::hangup())).transpose().map_err(system)?;
    // SIGXFSZ would kill the process silently. With a handler, the write fails and is reported.
    let _ignored = signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw())).map_err(system)?;
    let server = tokio::select! {
        biased;
        started = Server::start(loaded.config, Platform { calm: Allocator::give_back, ..Platform::real() }) => started.map_err(|error| errors::startup_failure(&error, data))?,
        () = wait_for_signal(&mut interrupt, &mut terminate) => return Ok(Stopped::Exit(Exit::Interrupted)),
    };
    if server.rejects_all_callers().await {
        server.stop().await.map_err(|error| errors::at_the_end(&error.to_string()))?;
        return Err(errors::locked_out(data));
    }
    let pid = std::process::id();
    let endpoints = Endpoints {
        schema: 1,
        pid,
        grpc: server.grpc().to_vec(),
        http: server.http().to_vec(),
        guarded: server.guarded().to_vec(),
        peers: server.peers(),
    };
    if let Err(error) = endpoints.write(data) {
        // The server is fine; only commands that look for it here will not find it.
        print_in_background(format!("{}: {error}", Endpoints::path(data).display()));
    }
    if !is_quiet {
        welcome(&endpoints, data);
    }
    notify_systemd(NotifyState::Ready);
    // This thread built the command tree and the routers, and hardly allocates again.
    Allocator::give_back();
    let node = Arc::clone(server.node());
    let mut outcome = tokio::select! {
        biased;
        () = wait_for_signal(&mut interrupt, &mut terminate) => Ok(Stopped::Exit(Exit::Done)),
        () = node.faults.crash.notified() => Err(crash()),
        said = server.broken() => Err(errors::broken(&said)),
        why = server.until_clone() => Err(errors::cloned(why.code, &why.text)),
        () = agent::run(&node, binaries.clone()) => Ok(Stopped::Restart),
    };
    drop(node);
    endpoints.remove(data);
    let timeout = server.stops_within();
    // After an upgrade the node continues its own uploads, and after a failure it must not write more.
    let is_final = matches!(outcome, Ok(Stopped::Exit(_)));
    let stop = async move {
        if is_final { server.upload_and_stop().await } else { server.stop().await.map(|()| Vec::new()) }
    };
    tokio::select! {
        biased;
        stopped = stop => {
            let incomplete = stopped.map_err(|error| errors::at_the_end(&error.to_string()))?;
            if !incomplete.is_empty() {
                return Err(errors::backups_incomplete(&incomplete));
            }
        }
        () = wait_for_signal(&mut interrupt, &mut terminate) => {
            print_in_background("second signal received, stopping immediately".to_owned());
            outcome = outcome.map(|_| Stopped::Exit(Exit::Done));
        }
        () = tokio::time::sleep(timeout) => return Err(errors::stands_still(timeout)),
    }
    outcome
}

/// Replaces the process without a shutdown, so that the next start recovers as after SIGKILL. The process id stays,
/// which needs no supervisor. Returns only if that fails.
fn crash() -> Failed {
    // The file may have been replaced since the start.
    let program =
        std::env::current_exe().ok().filter(|it| it.exists()).unwrap_or_else(|| "/proc/self/exe".into());
    let error = std::process::Command::new(program).args(std::env::args_os().skip(1)).exec();
    Failed::local(format!("cannot restart for an injected fault: {error}"))
        .not_happened("the node has stopped")
}

/// Does nothing unless the service manager has set `NOTIFY_SOCKET`.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        print_in_background(format!("cannot notify systemd: {error}"));
    }
}

/// Waits for SIGINT or SIGTERM.
async fn wait_for_signal(interrupt: &mut Signal, terminate: &mut Signal) {
    tokio::select! {
        biased;
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}

fn welcome(endpoints: &Endpoints, data: &Path) {
    let shown = |address: &SocketAddr| marked(&address.to_string(), endpoints.guarded.contains(address));
    let joined = |addresses: &[SocketAddr]| addresses.iter().map(shown).collect::<Vec<_>>().join(" and ");
    let explorer = endpoints.http.first().map(|address| {
        format!("http{}://{address}/ui/", if endpoints.guarded.contains(address) { "s" } else { "" })
    });
    let mut lines = vec![
        format!("outlast {} · data in {}", env!("CARGO_PKG_VERSION"), data.display()),
        format!("  SDKs  {}", joined(&endpoints.grpc)),
        format!("  API   {}", joined(&endpoints.http)),
        format!("  UI    {}", explorer.unwrap_or_default()),
        "  stop  Ctrl-C or SIGTERM shuts down gracefully".to_owned(),
    ];
    if cfg!(debug_assertions) {
        lines.push(
            "  note  unoptimised build: use `cargo build --release` for production and benchmarks".to_owned(),
        );
    }
    print_in_background(lines.join("\n"));
}

/// Prints on a blocking thread, so that a full pipe cannot stop the node from handling signals.
fn print_in_background(text: String) {
    drop(tokio::task::spawn_blocking(move || note(&text)));
}

fn install_log(loaded: &Loaded, global: &Global) -> Result<(), Failed> {
    let mut config = loaded.config.log.clone();
    match global.verbose {
        0 => {}
        1 => config.level = "debug".to_owned(),
        _ => config.level = "trace".to_owned(),
    }
    let output = match (std::io::stderr().is_terminal(), std::env::var_os("NO_COLOR")) {
        (false, _) => Output::Piped,
        (true, None) => Output::Terminal,
        (true, Some(_)) => Output::TerminalWithoutColor,
    };
    let clock = || SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    log::install(&config, output, Box::new(clock)).map_err(|error| match error {
        log::Error::Level(_) => Failed::usage(error.to_string()),
        log::Error::Twice | log::Error::Thread(_) => Failed::local(error.to_string()),
    })
}
