//! Actions that are one API call: a form with its effect and command line, then a redirect to the result.

mod call;
mod catalog;
mod drain;
mod rewind;

use api::ProblemBody;
use bytes::Bytes;
use maud::{Markup, html};
use serde::Deserialize;

use crate::client::{Call, Result, decode, invalid, not_found};
use crate::context::Context;
use crate::pages::approvals;
use crate::params::Params;
use crate::permissions::need;
use crate::routes::Reply;
use crate::shell::CommandLine;
use crate::view::{self, Page, Tone};

/// The fields that hold a time.
const TIMES: [&str; 3] = ["at", "since", "purged-until"];
/// The fields that the page of a task needs to show its result.
const KEPT: [&str; 4] = ["dry-run", "prefix", "number", "partial"];

struct Action {
    /// The CLI verb, which also identifies the action in URLs.
    verb: &'static str,
    label: &'static str,
    effect: &'static str,
    is_destructive: bool,
    fields: &'static [Field],
    need: api::Need,
    call: fn(hub: &str, form: &Params) -> Result<Call>,
    /// The page that shows the result.
    result: &'static str,
    /// Shown there after success, unless it is empty.
    done: &'static str,
}

/// A form field. Its name is also that of the CLI option.
struct Field {
    name: &'static str,
    label: &'static str,
    input: Input,
}

#[derive(Clone, Copy)]
enum Input {
    /// The task hub, as `--hub`.
    Hub,
    /// A positional argument that comes from the link.
    Target,
    /// A positional argument that the user enters.
    Argument,
    /// A positional argument that is part of the action.
    Word(&'static str),
    /// An option, with its placeholder.
    Text(&'static str),
    Json,
    /// An option that comes from the link.
    Fixed,
    /// A value from the link that the CLI finds by itself.
    Hidden,
    /// A repeatable option, one value per line.
    Lines,
    Flag,
}

/// The response fields that select the result page.
#[derive(Default, Deserialize)]
struct Outcome {
    id: Option<String>,
    changed: Option<bool>,
}

impl Outcome {
    fn of(body: &[u8]) -> Self {
        decode(body).unwrap_or_default()
    }
}

fn find(verb: &str) -> Result<&'static Action> {
    let action = catalog::ACTIONS.iter().find(|action| action.verb == verb);
    action.ok_or_else(|| not_found("the explorer has no such action".to_owned()))
}

fn requested(ctx: &Context<'_>) -> Result<&'static Action> {
    let verb = ctx.params.get("verb");
    if verb == rewind::VERB && ctx.params.has("to") { Ok(catalog::RESET) } else { find(verb) }
}

/// Whether the user's roles allow the action.
pub(crate) fn is_allowed(ctx: &Context<'_>, verb: &str) -> bool {
    find(verb).is_ok_and(|action| ctx.may(action.need))
}

/// A link to the preview of a reset.
pub(crate) fn reset_link(ctx: &Context<'_>, instance: &api::Instance, event: u64) -> Markup {
    let to = event.to_string();
    let params: [(&str, &str); 4] =
        [("verb", rewind::VERB), ("id", &instance.id), ("to", &to), ("execution", &instance.execution)];
    html! { @if is_allowed(ctx, rewind::VERB) { a href=(ctx.url("action", &params)) { "Reset to this step…" } } }
}

/// A link to the form of an action on the object `id`, if the user may submit it.
pub(crate) fn button(ctx: &Context<'_>, verb: &str, id: &str) -> Markup {
    button_with(ctx, verb, "", &[("id", id)])
}

/// Like [`button`], with any fields filled in. An empty `label` stands for the action's own.
pub(crate) fn button_with(ctx: &Context<'_>, verb: &str, label: &str, fields: &[(&str, &str)]) -> Markup {
    let form = Params::default().with(&[("hub", &ctx.hub), ("verb", verb)]).with(fields);
    // The upgrade actions have a second route, for the deployer of a service.
    let of_service = form.has("service").then_some(need::<api::ControlServiceUpgrade>());
    html! {
        @if let Some(action) = find(verb).ok().filter(|it| ctx.may(of_service.unwrap_or(it.need))) {
            a.button.risky[action.is_destructive] href=(form.url("action")) { (view::format::or(label, action.label)) }
        }
    }
}

/// The message after an action. The URL only selects it, so a link cannot inject text.
pub(crate) fn confirmation(ctx: &Context<'_>) -> Markup {
    match (ctx.params.get("done"), find(ctx.params.get("done"))) {
        ("unchanged", _) => view::notice(
            Tone::Neutral,
            "Nothing changed",
            "The target was already in that state or had finished, or the form was submitted twice.",
        ),
        (_, Ok(action)) if !action.done.is_empty() => view::notice(Tone::Good, action.done, ""),
        _ => Markup::default(),
    }
}

pub(crate) async fn page(ctx: &Context<'_>) -> Result<Page> {
    let preview = match ctx.params.get("verb") {
        rewind::VERB => rewind::preview(ctx).await?,
        approvals::VERB | approvals::REJECT => approvals::preview(ctx).await?,
        drain::VERB => drain::preview(ctx).await,
        _ => Markup::default(),
    };
    form(ctx, (None, false), &preview)
}

pub(crate) async fn submit(ctx: &Context<'_>) -> Result<Reply> {
    let action = requested(ctx)?;
    let outcome = match execute(ctx, action, &ctx.params).await {
        Ok(body) if action.verb == call::VERB => {
            let reply: api::EntityCall = decode(&body)?;
            return form(ctx, (None, !reply.done), &call::reply(&reply)).map(Reply::Page);
        }
        Ok(body) => Outcome::of(&body),
        Err(problem) => {
            // The next attempt at a reset is bound to a current preview.
            let preview = if ctx.params.has("digest") { rewind::preview(ctx).await.ok() } else { None };
            return form(ctx, (Some(&problem), problem.status >= 500), &preview.unwrap_or_default())
                .map(Reply::Page);
        }
    };
    let id = outcome.id.as_deref().unwrap_or(ctx.params.get("id"));
    let done = if outcome.changed == Some(false) { "unchanged" } else { action.verb };
    let kept = KEPT.map(|name| (name, ctx.params.get(name)));
    Ok(Reply::Redirect(ctx.url(action.result, &[&[("id", id), ("done", done)], &kept[..]].concat())))
}

pub(crate) fn effect(verb: &str) -> Result<&'static str> {
    Ok(find(verb)?.effect)
}

/// Runs an action for another page, and returns whether it changed anything.
pub(crate) async fn apply(ctx: &Context<'_>, verb: &str, form: &Params) -> Result<bool> {
    let action = find(verb)?;
    Ok(Outcome::of(&execute(ctx, action, form).await?).changed != Some(false))
}

/// Trims what the user has typed or pasted, and converts times that were copied from a page.
fn normalize(action: &Action, form: &Params) -> Params {
    let typed = action.fields.iter().filter(|it| matches!(it.input, Input::Argument | Input::Text(_)));
    typed.fold(form.clone(), |form, &Field { name, .. }| {
        let text = form.typed(name).unwrap_or_default();
        let time = TIMES.contains(&name).then(|| view::zone::parse_shown(&text)).flatten();
        form.with(&[(name, &time.unwrap_or(text))])
    })
}

async fn execute(ctx: &Context<'_>, action: &Action, form: &Params) -> Result<Bytes> {
    for field in action.fields.iter().filter(|it| matches!(it.input, Input::Target | Input::Argument)) {
        form.required(field.name)?;
    }
    // The pages show times in the browser's zone.
    let (form, zone) = (normalize(action, form), view::zone::name());
    if let Some(at) =
        TIMES.map(|name| form.get(name)).into_iter().find(|at| zone != "UTC" && ctx.api.host.lacks_zone(at))
    {
        return Err(invalid(format!("{at:?} has no time zone; write \"{at} {zone}\" or \"{at} UTC\"")));
    }
    let call = (action.call)(&ctx.hub, &form)?.header("idempotency-key", form.optional("key"));
    ctx.api.send(call).await
}

/// The command line that does the same as the form.
pub(crate) fn command(ctx: &Context<'_>) -> Result<String> {
    command_with(ctx, ctx.params.get("key"))
}

fn command_with(ctx: &Context<'_>, key: &str) -> Result<String> {
    let action = requested(ctx)?;
    let form = normalize(action, &ctx.params);
    let line = action.fields.iter().fold(CommandLine::new(action.verb), |line, field| {
        let value = form.get(field.name);
        match field.input {
            Input::Target | Input::Argument => {
                line.argument(view::format::or(value, &field.name.to_uppercase()))
            }
            Input::Word(word) => line.argument(word),
            Input::Hidden => line,
            Input::Fixed | Input::Hub | Input::Text(_) | Input::Json => line.option(field.name, value),
            Input::Lines => value.lines().fold(line, |line, value| line.option(field.name, value)),
            Input::Flag => line.flag(field.name, !value.is_empty()),
        }
    });
    // A call that is still queued must not run a second time.
    Ok(line.option("idempotency-key", if action.verb == call::VERB { key } else { "" }).to_string())
}

/// If the last request may still take effect, the form repeats its idempotency key.
fn form(
    ctx: &Context<'_>,
    (refusal, is_open): (Option<&ProblemBody>, bool),
    preview: &Markup,
) -> Result<Page> {
    let action = requested(ctx)?;
    let key = ctx.params.optional("key").filter(|_| is_open).unwrap_or_else(|| ctx.api.host.fresh_id());
    let line = command_with(ctx, &key)?;
    let body = html! {
        @if let Some(refusal) = refusal { (view::problem(refusal)) }
        form.card.stack.narrow method="post" action="./action" data-command {
            p { (view::prose(action.effect)) }
            (preview)
            input type="hidden" name="verb" value=(action.verb);
            input type="hidden" name="hub" value=(ctx.hub);
            input type="hidden" name="key" value=(key);
            @for field in action.fields { (input(field, ctx.params.get(field.name))) }
            div.buttons {
                button.button.(if action.is_destructive { "danger" } else { "accent" }) { (action.label) }
                button.button.scripted type="button" data-back { "Back" }
            }
            (view::command(&line))
        }
    };
    Ok(Page { status: refusal.map_or(200, |it| it.status), ..Page::fixed(action.label, body) })
}

fn input(&Field { name, label, input }: &Field, value: &str) -> Markup {
    match input {
        Input::Word(_) => Markup::default(),
        Input::Fixed if value.is_empty() => Markup::default(),
        Input::Hidden => html! { input type="hidden" name=(name) value=(value); },
        Input::Fixed | Input::Hub | Input::Target => {
            html! { label { (label) input name=(name) value=(value) readonly; } }
        }
        Input::Argument => html! { label { (label) input name=(name) value=(value) required autofocus; } },
        Input::Text(hint) => html! { label { (label) input name=(name) value=(value) placeholder=(hint); } },
        Input::Json | Input::Lines => html! {
            label { (label) textarea name=(name) rows="4" spellcheck="false" { (value) } }
        },
        Input::Flag => html! {
            label.check { input type="checkbox" name=(name) checked[!value.is_empty()]; (label) }
        },
    }
}
