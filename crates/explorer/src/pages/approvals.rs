//! Two-person approvals: the open requests, and what each would allow.

use api::Approval;
use maud::{Markup, html};

use crate::actions;
use crate::client::{Result, not_found};
use crate::context::Context;
use crate::params::Params;
use crate::view::format::{deadline, or, plural};
use crate::view::{self, Page, Tone, fact};

pub(crate) const VERB: &str = "approval approve";
pub(crate) const REJECT: &str = "approval reject";

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let list = ctx.api.call(api::list_approvals()).await?;
    let body = html! {
        @for it in &list.approvals {
            @let number = it.number.to_string();
            @let is_own = it.by == ctx.session.credential.as_ref().map_or("local", |it| &it.name);
            (view::card(&format!("Request {}", it.number), &html! {
                (facts(ctx, it))
                div.buttons {
                    @if !it.approved_by.is_empty() {
                        (view::badge(Tone::Good, &format!("Approved by {}", it.approved_by)))
                        (it.by) " must now repeat the operation."
                    } @else if is_own {
                        "Another recovery-admin must approve your request."
                    } @else {
                        (actions::button(ctx, VERB, &number))
                    }
                    (actions::button_with(ctx, REJECT, if is_own { "Withdraw" } else { "Reject" }, &[("id", &number)]))
                }
            }))
        }
        @if list.approvals.is_empty() {
            section.card {
                (view::empty("Nothing awaits approval",
                    "With `two_person_approval = true` in the cluster specification, irreversible operations wait here. Only a recovery-admin sees the requests of others."))
            }
        }
    };
    Ok(Page::live("Approvals", body))
}

fn facts(ctx: &Context<'_>, it: &Approval) -> Markup {
    html! {
        dl.facts {
            (fact("Requester", &it.by))
            (fact("Operation", &html! { code { (it.verb) } }))
            (fact("Target", &or(&it.on, "None")))
            (fact("Arguments", &arguments(it)))
            (fact("Expires", &deadline(&it.expires_at, ctx.now)))
        }
    }
}

/// Spells out the filter of a bulk action, which the request holds as a query string.
fn arguments(request: &Approval) -> Markup {
    let is_bulk = matches!(request.verb.as_str(), "purge" | "restart");
    let parts = request.detail.strip_prefix("begun").and_then(|rest| rest.split_once(": "));
    let parts = parts.filter(|(_, query)| is_bulk && query.contains('=') && !query.contains(' '));
    let Some((scope, query)) = parts else { return html! { (or(&request.detail, "None")) } };
    let filter = Params::parse(query.as_bytes());
    html! {
        "Instances that match" (scope) ":"
        @for (name, value) in filter.pairs() { br; code { (name) " = " (value) } }
        br; a href=(filter.with(&[("hub", &request.on)]).url("instances")) { "See these instances" }
    }
}

/// The request that the approval form names.
pub(crate) async fn preview(ctx: &Context<'_>) -> Result<Markup> {
    let (number, list) = (ctx.params.number::<u64>("id")?, ctx.api.call(api::list_approvals()).await?);
    let found = list.approvals.iter().find(|it| it.number == number);
    Ok(facts(
        ctx,
        found.ok_or_else(|| not_found(format!("request {number} is no longer open, or is not yours")))?,
    ))
}

/// A notice of the open requests, for a user who may see them.
pub(super) async fn banner(ctx: &Context<'_>) -> Markup {
    if !ctx.session.serving || !actions::is_allowed(ctx, VERB) {
        return Markup::default();
    }
    let open = ctx.api.call(api::list_approvals()).await.unwrap_or_default().approvals;
    let count = open.iter().filter(|it| it.approved_by.is_empty()).count() as u64;
    html! {
        @if count > 0 {
            div.notice.warning {
                strong { "Awaiting approval: " (plural(count, "request")) }
                p { a href=(ctx.url("approvals", &[])) { "See what is requested" } }
            }
        }
    }
}
