//! What one server process has used, from the kernel and from its metrics.

use anyhow::Result;

use crate::process::{Server, metric, thread_total, used};

/// A count is not a number if the server has no such metric, as with a peer or an older build.
#[derive(Debug, Clone, Copy)]
pub(super) struct Counts {
    pub(super) cpu_ms: f64,
    /// Voluntary context switches. Each is a thread that went to sleep and had to be woken.
    pub(super) wake_ups: f64,
    /// Context switches, voluntary or not.
    pub(super) switches: f64,
    pub(super) syncs: f64,
    pub(super) frames: f64,
    pub(super) peer_bytes: f64,
    pub(super) wal_bytes: f64,
    pub(super) table_bytes: f64,
    pub(super) worker_bytes: f64,
}

impl Counts {
    pub(super) fn of_process(pid: u32) -> Result<Self> {
        Self::read(pid, "")
    }

    pub(super) fn of_servers(servers: &[Server]) -> Result<Vec<Self>> {
        servers.iter().map(|server| Self::read(server.pid(), &server.get("/metrics")?)).collect()
    }

    fn read(pid: u32, metrics: &str) -> Result<Self> {
        let counter = |name| metric(metrics, name).map_or(f64::NAN, |count| count as f64);
        let wake_ups = thread_total(pid, "voluntary_ctxt_switches:")? as f64;
        Ok(Self {
            cpu_ms: used(&pid.to_string())?.cpu.as_secs_f64() * 1e3,
            wake_ups,
            switches: wake_ups + thread_total(pid, "nonvoluntary_ctxt_switches:")? as f64,
            syncs: counter("outlast_log_syncs_total"),
            frames: counter("outlast_peer_frames_sent_total"),
            peer_bytes: counter("outlast_peer_sent_bytes_total"),
            wal_bytes: counter("outlast_log_written_bytes_total"),
            table_bytes: counter("outlast_table_written_bytes_total"),
            worker_bytes: counter("outlast_work_items_sent_bytes_total"),
        })
    }

    /// Each node's increase, divided by a number of sequences or seconds.
    pub(super) fn between(before: &[Self], after: &[Self], divisor: f64) -> Vec<Self> {
        let nodes = before.iter().zip(after).map(|(before, after)| Self {
            cpu_ms: (after.cpu_ms - before.cpu_ms) / divisor,
            // A thread that exits takes its switches with it.
            wake_ups: (after.wake_ups - before.wake_ups).max(0.0) / divisor,
            switches: (after.switches - before.switches).max(0.0) / divisor,
            syncs: (after.syncs - before.syncs) / divisor,
            frames: (after.frames - before.frames) / divisor,
            peer_bytes: (after.peer_bytes - before.peer_bytes) / divisor,
            wal_bytes: (after.wal_bytes - before.wal_bytes) / divisor,
            table_bytes: (after.table_bytes - before.table_bytes) / divisor,
            worker_bytes: (after.worker_bytes - before.worker_bytes) / divisor,
        });
        nodes.collect()
    }
}
