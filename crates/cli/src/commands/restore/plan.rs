//! Formats a restore plan and its previews.

use crate::commands::backup::diff::{sample_table, side};
use crate::output::{Column, cell, column};

const UNDONE: &[Column<api::Difference>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("LIVE", |it, _| side(it.after.as_deref())),
    column("RESTORED", |it, _| side(it.before.as_deref())),
];

const REPEATED: &[Column<api::WorkSample>] = &[
    column("INSTANCE", |it, _| cell::plain(&it.instance)),
    column("DETAIL", |it, _| cell::plain(&it.detail)),
];

pub(super) fn text(plan: &api::RestorePlan) -> String {
    let notes =
        plan.consistency.iter().chain(&plan.warnings).map(|note| format!("  - {}\n", cell::plain(note)));
    let notes = format!("Restored hubs start frozen. Before you thaw them:\n{}", String::from_iter(notes));
    Vec::from_iter(plan.cluster.iter().map(cluster).chain(plan.hubs.iter().map(hub)).chain([notes]))
        .join("\n")
}

fn cluster(source: &api::PlannedClusterRestore) -> String {
    let mut text =
        format!("Restore cluster {} with its definitions of {}\n", cell::plain(&source.id), source.saved_at);
    for (label, names) in
        [("credentials to import", &source.credentials), ("already started", &source.resumed)]
    {
        text.extend((!names.is_empty()).then(|| format!("  {label}: {}\n", cell::list(names))));
    }
    text.extend(
        source.left_out.iter().map(|(hub, why)| format!("  not restored: {} ({why})\n", cell::plain(hub))),
    );
    text
}

fn hub(planned: &api::PlannedRestore) -> String {
    let api::RestorePoint { hub, url, archive, at, retreat_ms, .. } = &planned.point;
    let target = if planned.replaces {
        ", replacing the live hub".to_owned()
    } else if planned.hub == *hub {
        String::new()
    } else {
        format!(" as the new hub {:?}", planned.hub)
    };
    let mut text = format!(
        "Restore {hub:?} to {at}{target}\n  from {}, archive {}\n",
        cell::plain(url),
        cell::plain(archive)
    );
    if *retreat_ms > 0 {
        text += &format!(
            "  writes of the last {retreat_ms} ms may be left out to keep the partitions consistent\n"
        );
    }
    text.extend(planned.preview.as_ref().map(preview));
    text
}

fn preview(preview: &api::RestorePreview) -> String {
    let mut text = "\n".to_owned();
    for (kind, found) in [
        ("instances", &preview.instances),
        ("entities", &preview.entities),
        ("collections", &preview.collections),
    ] {
        let Some(api::Differences { unchanged, added, removed, changed, samples }) = found else { continue };
        text += &format!(
            "{kind}: {removed} reappear, {changed} go back, {added} disappear, {unchanged} unchanged\n"
        );
        text += &sample_table(samples, removed + changed + added, UNDONE);
    }
    for (label, work) in [
        ("activities that may run again", &preview.activities),
        ("timers that fire at once", &preview.timers),
    ] {
        text += &format!("{label}: {}\n{}", work.count, sample_table(&work.samples, work.count, REPEATED));
    }
    text.extend(preview.incomplete.iter().map(|why| format!("note: {}\n", cell::plain(why))));
    text
}
