//! The cluster version, and current and recent rolling upgrades.

use api::{RollingUpgrade, UpgradeNode, UpgradeState};
use maud::{Markup, html};

use crate::actions;
use crate::client::Result;
use crate::context::Context;
use crate::permissions::need;
use crate::view::format::{clip, label, relative, sentence};
use crate::view::{self, Page, Tone};

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let status = ctx.api.call(api::show_upgrade()).await?;
    let is_running =
        |it: &RollingUpgrade| matches!(it.state, UpgradeState::Upgrading | UpgradeState::RollingBack);
    let active = status.upgrades.iter().rfind(|it| is_running(it) || it.state == UpgradeState::Paused);
    let version = html! {
        dl.facts {
            (view::fact("In effect", &status.version))
            (view::fact("This node supports", &status.supported))
            @if let Some(holder) = &status.held_by { (view::fact("Held by", holder)) }
            @if !status.waiting_for.is_empty() { (view::fact("Waiting for", &status.waiting_for.join(", "))) }
        }
    };
    let body = html! {
        (view::card("Cluster version", &version))
        // Actions apply to the active upgrade, so no other may offer them meanwhile.
        @for upgrade in &status.upgrades { (card(ctx, upgrade, active.is_none_or(|it| it.id == upgrade.id))) }
        @if status.upgrades.is_empty() {
            section.card {
                (view::empty("No rolling upgrades", "Start one with `outlast service upgrade` or `outlast cluster upgrade`."))
            }
        }
    };
    Ok(if active.is_some_and(is_running) {
        Page::progress("Upgrades", body)
    } else {
        Page::live("Upgrades", body)
    })
}

fn card(ctx: &Context<'_>, it: &RollingUpgrade, has_actions: bool) -> Markup {
    let (tone, verbs) = match it.state {
        UpgradeState::Upgrading => (Tone::Active, vec!["upgrade pause", "upgrade rollback"]),
        UpgradeState::RollingBack => (Tone::Warning, vec!["upgrade pause"]),
        UpgradeState::Paused => (Tone::Warning, vec!["upgrade resume", "upgrade rollback"]),
        UpgradeState::AwaitingFinalize => (Tone::Active, vec!["upgrade finalize", "upgrade rollback"]),
        UpgradeState::Completed => (Tone::Good, Vec::new()),
        UpgradeState::RolledBack | UpgradeState::Aborted => (Tone::Bad, Vec::new()),
        UpgradeState::Planned | UpgradeState::Unknown => (Tone::Unknown, Vec::new()),
    };
    let is_deployer = ctx.may(need::<api::ControlServiceUpgrade>());
    let (id, service) =
        (it.id.to_string(), it.service.as_deref().filter(|_| is_deployer).unwrap_or_default());
    let body = html! {
        dl.facts {
            (view::fact("State", &view::badge(tone, &label(it.state.as_str()))))
            @if let Some(target) = &it.target { (view::fact("New version", &clip(target, 12))) }
            (view::fact("Started", &html! { (relative(&it.started_at, ctx.now)) " by " (it.started_by) }))
            @if !it.unjudged_domains.is_empty() { (view::fact("No work to judge in", &it.unjudged_domains.join(", "))) }
            (view::fact("Last step", &relative(&it.updated_at, ctx.now)))
        }
        @if let Some(failure) = &it.failure { (view::notice(Tone::Bad, "Cause", &sentence(failure))) }
        @if let Some(detail) = &it.detail { (view::notice(tone, "Waiting", &sentence(detail))) }
        @if !verbs.is_empty() {
            (view::table(&["Upgrade domain", "Node", "State", "Previous version"], &html! { @for node in &it.nodes { (row(node)) } }))
            p.muted { "Policy: " (it.policy) }
            @if has_actions {
                div.buttons { @for verb in &verbs { (actions::button_with(ctx, verb, "", &[("id", &id), ("service", service)])) } }
            }
        }
    };
    let subject = it.service.as_ref().map_or_else(|| "Outlast".to_owned(), |name| format!("service {name}"));
    view::card(&format!("Upgrade {} of {subject}", it.id), &body)
}

fn row(node: &UpgradeNode) -> Markup {
    let tone = match node.state.as_str() {
        "upgraded" => Tone::Good,
        "previous" => Tone::Neutral,
        _ => Tone::Active,
    };
    html! {
        tr {
            td data-label="Upgrade domain" { (node.domain) }
            td data-label="Node" { (node.name) }
            td data-label="State" { (view::badge(tone, &label(&node.state))) }
            td data-label="Previous version" { code { (clip(&node.previous, 12)) } }
        }
    }
}
