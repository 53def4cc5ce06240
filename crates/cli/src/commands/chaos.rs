//! `outlast chaos run`: injects random faults, one at a time, while the cluster stays healthy.
//!
//! It never forces a fault, so the server's quorum check decides which ones are injected.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use api::args::duration::{self, DAY, HOUR, SECOND};
use api::{FaultKind, NewFault};
use clap::{Args, Subcommand};
use runtime::observe::codes;
use serde_json::json;
use tokio::time::sleep;

use crate::args::Global;
use crate::drill::report::seconds;
use crate::drill::{Cluster, refused};
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, cell};

/// The pause after each draw. A restart shows in health by then.
const PAUSE: Duration = Duration::from_secs(1);
/// How long the cluster may take to be healthy at the start.
const START_WAIT: Duration = Duration::from_secs(10);
const DRY_RUN_DRAWS: usize = 20;

/// Subcommands of `outlast chaos`.
#[derive(Debug, Subcommand)]
pub(crate) enum Chaos {
    /// Inject random faults that keep every quorum. Exits with 8 if the cluster does not become healthy after one
    Run(Run),
}

/// Arguments of `outlast chaos run`.
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// The same seed draws the same faults on the same cluster [default: random]
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
    /// How long to keep injecting
    #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = |text: &str| duration::parse_within(text, SECOND..=30 * DAY))]
    duration: Duration,
    /// Longest duration of one fault
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = |text: &str| duration::parse_within(text, SECOND..=HOUR))]
    fault_max: Duration,
    /// How long the cluster may take to become healthy after a fault
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::parse)]
    settle: Duration,
    /// Show the first draws without injecting them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

/// The endless sequence of faults for one seed.
struct Draws {
    state: u64,
    /// Candidates by kind, so that each kind is equally likely.
    kinds: Vec<Vec<NewFault>>,
    seconds_max: usize,
}

impl Draws {
    /// SplitMix64, written out so that a seed means the same in every release.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) % bound as u64).unwrap_or(0)
    }

    fn draw(&mut self) -> NewFault {
        let kind = self.below(self.kinds.len());
        let (candidate, seconds) = (self.below(self.kinds[kind].len()), self.below(self.seconds_max) + 1);
        let fault = self.kinds[kind][candidate].clone();
        NewFault { seconds: u32::try_from(seconds).ok().filter(|_| fault.service.is_none()), ..fault }
    }
}

/// With `--hub`, only the faults that affect no other hub. The contacted node stays up, to report health.
async fn candidates(cluster: &Cluster, global: &Global) -> Result<Vec<Vec<NewFault>>, Failed> {
    let all = cluster.client.send(api::list_faults()).await?.value.nodes;
    let nodes: Vec<&String> = all.iter().filter(|it| it.enabled == Some(true)).map(|it| &it.name).collect();
    if nodes.is_empty() {
        return Err(Failed::new(Exit::Failure, &codes::FAULTS_DISABLED, "no node sets faults.enabled"));
    }
    let mut hubs = cluster.send(api::list_hubs()).await?.hubs;
    hubs.retain(|it| it.state == api::HubState::Active && (!global.is_hub_typed || it.name == global.hub));
    let on_node = |kind, node: &str| NewFault { kind, nodes: vec![node.to_owned()], ..NewFault::default() };
    let on_hub = |kind, hub: &api::Hub| NewFault { kind, hub: Some(hub.name.clone()), ..NewFault::default() };
    let mut kinds: Vec<Vec<NewFault>> = vec![
        hubs.iter().filter(|it| it.backup.is_some()).map(|it| on_hub(FaultKind::BlockArchive, it)).collect(),
    ];
    if all.len() > 1 {
        kinds.push(hubs.iter().map(|it| on_hub(FaultKind::MoveLeader, it)).collect());
        let pairs = hubs.iter().flat_map(|hub| nodes.iter().map(move |node| (hub, *node)));
        kinds.push(
            pairs
                .map(|(hub, node)| NewFault {
                    nodes: vec![node.clone()],
                    ..on_hub(FaultKind::PauseReplica, hub)
                })
                .collect(),
        );
    }
    if !global.is_hub_typed {
        for kind in [FaultKind::RestartNode, FaultKind::CutLinks] {
            kinds.push(
                all.iter()
                    .skip(1)
                    .filter(|it| it.enabled == Some(true))
                    .map(|it| on_node(kind, &it.name))
                    .collect(),
            );
        }
        let services = cluster.send(api::list_services()).await?.services.into_iter();
        kinds.push(
            services
                .map(|it| NewFault {
                    kind: FaultKind::RestartService,
                    service: Some(it.name),
                    ..NewFault::default()
                })
                .collect(),
        );
    }
    kinds.retain(|it| !it.is_empty());
    if kinds.is_empty() {
        return Err(refused(
            "no fault applies: that needs a task hub on several nodes, a backup or a hosted service",
        ));
    }
    Ok(kinds)
}

impl Chaos {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self::Run(run) = self;
        let seed = run.seed.unwrap_or_else(|| RandomState::new().hash_one(std::process::id()) >> 32);
        let campaign = Campaign { run: &run, cluster: Cluster::of(global), seed };
        driver::run(&campaign, run.dry_run, run.consent, global).await
    }
}

struct Campaign<'a> {
    run: &'a Run,
    cluster: Cluster,
    seed: u64,
}

impl Change for Campaign<'_> {
    type Plan = Draws;
    type Started = Draws;

    async fn plan(&self, global: &Global) -> Result<Draws, Failed> {
        let (kinds, run) = (candidates(&self.cluster, global).await?, self.run);
        if !run.dry_run {
            let healthy = self.cluster.until_healthy(run.settle.min(START_WAIT)).await;
            healthy.map_err(|errors| refused(format!("the cluster is unhealthy: {errors}")))?;
        }
        Ok(Draws {
            state: self.seed,
            kinds,
            seconds_max: usize::try_from(run.fault_max.as_secs()).unwrap_or(1),
        })
    }

    async fn report(&self, mut draws: Draws, global: &Global) -> Result<Exit, Failed> {
        preview(&mut draws, self.seed, global)
    }

    fn review(&self, _: &Draws, _: &Global) -> Result<Review, Failed> {
        Ok(Review::ConfirmAtTerminal("inject random faults into this cluster".to_owned()))
    }

    async fn apply(&self, draws: Draws, global: &Global) -> Result<Draws, Failed> {
        global.hint(&format!("chaos with seed {} for {}s", self.seed, self.run.duration.as_secs()));
        Ok(draws)
    }

    async fn follow(&self, mut draws: Draws, global: &Global) -> Result<Exit, Failed> {
        let (Self { run, cluster, seed }, mut injected) = (self, Vec::new());
        let outcome = tokio::select! {
            biased;
            () = super::stop_requested() => None,
            outcome = Box::pin(run.inject(cluster, &mut draws, &mut injected, global)) => Some(outcome),
        };
        let Some(problem) = outcome.transpose()? else {
            if let Some(last) = injected.last() {
                cluster.client.send(api::stop_fault(last.id)).await?;
            }
            return Ok(Exit::Interrupted);
        };
        let problem = problem.or_else(|| {
            injected.is_empty().then(|| "every fault was refused, so nothing was tested".to_owned())
        });
        let (verdict, exit) =
            if problem.is_none() { ("pass", Exit::Done) } else { ("fail", Exit::NotPassed) };
        if global.is_table() {
            let cause = problem.as_ref().map_or_else(String::new, |it| format!("! {}\n", cell::plain(it)));
            output::print(&format!(
                "{cause}verdict: {} · seed {seed}, faults injected: {}\n",
                verdict.to_uppercase(),
                injected.len()
            ))?;
        }
        output::print_done(
            &json!({ "schema": api::SCHEMA, "seed": seed, "verdict": verdict, "problem": problem, "faults": injected }),
            global,
        )?;
        Ok(exit)
    }
}

fn preview(draws: &mut Draws, seed: u64, global: &Global) -> Result<Exit, Failed> {
    let faults: Vec<NewFault> = (0..DRY_RUN_DRAWS).map(|_| draws.draw()).collect();
    for fault in faults.iter().filter(|_| global.is_table()) {
        let targets = cell::list(fault.hub.iter().chain(&fault.service).chain(&fault.nodes));
        output::print(&format!("{:<16}{:>4}s  {targets}\n", fault.kind, fault.seconds.unwrap_or(0)))?;
    }
    output::print_done(&json!({ "schema": api::SCHEMA, "seed": seed, "faults": faults }), global)?;
    global.hint(&format!("the first draws of seed {seed}"));
    Ok(Exit::Done)
}

impl Run {
    /// Returns the health errors that stopped the run, if any.
    async fn inject(
        &self,
        cluster: &Cluster,
        draws: &mut Draws,
        injected: &mut Vec<api::Fault>,
        global: &Global,
    ) -> Result<Option<String>, Failed> {
        let began = Instant::now();
        let report =
            |text: String| global.hint(&format!("{:>9}  {}", seconds(began.elapsed()), cell::plain(&text)));
        while let Some(left) = self.duration.checked_sub(began.elapsed()) {
            let mut request = draws.draw();
            request.seconds =
                request.seconds.map(|it| it.min(u32::try_from(left.as_secs() + 1).unwrap_or(it)));
            match cluster.client.send(api::start_fault(&request)).await {
                Ok(started) => {
                    let api::Fault { id, kind, target, seconds: length, .. } = &started.value;
                    report(format!("fault {id}: {kind} of {target} for {length}s"));
                    injected.push(api::Fault { state: api::FaultState::Ended, ..started.value.clone() });
                    sleep(Duration::from_secs((*length).into())).await;
                }
                Err(failed) if is_skipped(&failed) => {
                    report(format!("skipped {}: {}", request.kind, failed.happened()))
                }
                Err(failed) => return Err(failed),
            }
            sleep(PAUSE).await;
            if let Err(errors) = cluster.until_healthy(self.settle).await {
                return Ok(Some(format!("stopped because the cluster is unhealthy: {errors}")));
            }
        }
        Ok(None)
    }
}

fn is_skipped(failed: &Failed) -> bool {
    matches!(failed.exit(), Exit::Unavailable | Exit::OutcomeUnknown)
        || [&codes::FAULT_UNSAFE, &codes::FAULT_REFUSED, &codes::FAULTS_DISABLED]
            .iter()
            .any(|it| failed.is(it))
}
