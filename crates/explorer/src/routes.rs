//! Maps requests to pages and actions, and adds the security headers.

use bytes::Bytes;
use http::response::Builder;
use http::{Method, Request, Response, header};
use maud::Markup;

use crate::client::{Client, Result, invalid, not_found, problem};
use crate::context::Context;
use crate::params::Params;
use crate::view::{Page, frame};
use crate::{FORM_BYTES_MAX, Host, actions, assets, pages, session, single_sign_on};

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";
const HTML: &str = "text/html; charset=utf-8";

pub(crate) enum Reply {
    Page(Page),
    Redirect(String),
    SetCookie {
        cookie: String,
        to: String,
    },
    /// Plain text for a script.
    Text(String),
    /// A CSV attachment, with the name of its list.
    Spreadsheet(&'static str, String),
    /// A JSON attachment.
    Download {
        /// Must be safe in a header without quotes.
        name: String,
        json: String,
    },
}

impl From<Page> for Reply {
    fn from(page: Page) -> Self {
        Self::Page(page)
    }
}

pub(crate) async fn respond(host: &dyn Host, request: Request<Option<Bytes>>) -> Response<Bytes> {
    let name = request.uri().path().strip_prefix("/ui/").unwrap_or_default();
    if let Some((media_type, content)) = assets::find(name) {
        // During an upgrade, a load balancer may bring a request for another version here.
        let is_current = request.uri().query() == Some(assets::VERSION.as_str());
        let cache = if is_current { "max-age=31536000, immutable" } else { "no-store" };
        return finish(Response::builder().header(header::CACHE_CONTROL, cache), media_type, content.into());
    }
    let theme = session::cookie(request.headers(), "outlast-theme");
    let anonymous = |reply: Reply| encode(reply, &|page| frame::anonymous(page, theme));
    let is_post = request.method() == Method::POST;
    let params = match parse(&request) {
        Ok(params) => params,
        Err(problem) => return anonymous(Page::failed(&problem).into()),
    };
    match name {
        "sign-in" if is_post => {
            return anonymous(session::sign_in(host, params.get("token"), params.get("next")).await);
        }
        "sso" => return anonymous(Box::pin(single_sign_on::start(host, &params)).await),
        "sso-callback" => {
            return anonymous(Box::pin(single_sign_on::finish(host, &params, request.headers())).await);
        }
        "sign-out" if is_post => return anonymous(session::sign_out()),
        "sign-in" | "sign-out" => return anonymous(Reply::Redirect("./".to_owned())),
        _ => {}
    }
    let client = Client { host, authorization: session::authorization(request.headers()) };
    let ctx = match client.call(api::show_session()).await {
        Ok(session) => Context::new(client, session, &params),
        // While the OIDC provider is down, a local token still works.
        Err(problem) if problem.status == 401 || problem.code == "OL-2130" => {
            let refusal = client.authorization.is_some().then_some(&*problem);
            return anonymous(session::page(host, &params.url(name), refusal).into());
        }
        Err(problem) => return anonymous(Page::failed(&problem).into()),
    };
    let reply = if is_post { Box::pin(post(&ctx, name)).await } else { Box::pin(get(&ctx, name)).await };
    let reply = reply.unwrap_or_else(|problem| Page::failed(&problem).into());
    encode(reply, &|page| frame::signed_in(&ctx, name, page, !is_post, theme))
}

fn parse(request: &Request<Option<Bytes>>) -> Result<Params> {
    if request.method() != Method::POST {
        return Ok(Params::parse(request.uri().query().unwrap_or_default().as_bytes()));
    }
    // The host rejects foreign origins. Requiring the header completes the protection against CSRF.
    if !request.headers().contains_key(header::ORIGIN) {
        let next = "Nothing was changed. Submit it from the explorer, and let proxies pass that header.";
        return Err(problem(403, "form rejected", "the request has no Origin header".to_owned(), next));
    }
    request.body().as_deref().map(Params::parse).ok_or_else(|| {
        let limit = FORM_BYTES_MAX >> 10;
        invalid(format!(
            "the form is incomplete or over {limit} KiB; send large values with the command line"
        ))
    })
}

async fn get(ctx: &Context<'_>, name: &str) -> Result<Reply> {
    let page = match name {
        // Reading the hub `default` would create it.
        "instances" | "failures" | "entities" | "collections" | "schedules" | "workers" | "sites"
        | "backups" | "purges"
            if ctx.session.hubs.is_empty() && ctx.session.serving =>
        {
            pages::overview::without_hubs(ctx).await
        }
        "" => Box::pin(pages::overview::page(ctx)).await,
        "instances" => pages::instances::page(ctx).await,
        "instance" => pages::instance::page(ctx).await?,
        "failures" => pages::failures::page(ctx).await?,
        "purges" => pages::purges::page(ctx).await?,
        "selection" => pages::selection::preview(ctx).await?,
        "entities" => pages::entities::list(ctx).await?,
        "entity" => pages::entities::show(ctx).await?,
        "collections" => pages::collections::list(ctx).await?,
        "collection" => pages::collections::show(ctx).await?,
        "services" => pages::services::list(ctx).await?,
        "service" => pages::services::page(ctx).await?,
        "schedules" => pages::schedules::page(ctx).await?,
        "workers" => pages::workers::page(ctx).await?,
        "upgrades" => pages::upgrades::page(ctx).await?,
        "map" => pages::map::page(ctx).await?,
        "node" => pages::node::page(ctx).await?,
        "partition" => pages::partition::page(ctx).await?,
        "sites" => pages::sites::page(ctx).await?,
        "handover" => pages::handover::page(ctx).await?,
        "backups" => pages::backups::page(ctx).await,
        "links" => pages::links::page(ctx).await,
        "link-failover" => pages::links::failover(ctx).await?,
        "link-receipt" => pages::links::receipt(ctx).await?,
        "task" => pages::restore::task(ctx, None).await?,
        "restore" => pages::restore::job(ctx).await?,
        "recovery" => pages::recovery::page(ctx).await?,
        "drills" => pages::drills::list(ctx).await,
        "drill" => pages::drills::show(ctx).await?,
        "audit" => pages::audit::log(ctx).await?,
        "approvals" => pages::approvals::page(ctx).await?,
        "action" => actions::page(ctx).await?,
        "bulk" => pages::bulk::preview(ctx).await?,
        "csv" => return pages::spreadsheet::file(ctx).await,
        "download" => return pages::download::file(ctx).await,
        _ => return Err(not_found("the explorer has no such page".to_owned())),
    };
    Ok(page.into())
}

async fn post(ctx: &Context<'_>, name: &str) -> Result<Reply> {
    match name {
        "action" => actions::submit(ctx).await,
        "command" => actions::command(ctx).map(Reply::Text),
        "bulk" => pages::bulk::apply(ctx).await.map(Reply::Page),
        "selection" => pages::selection::apply(ctx).await.map(Reply::Page),
        "handover" => pages::handover::start(ctx).await,
        "task" => pages::restore::start(ctx).await,
        _ => Err(not_found("this page has no form".to_owned())),
    }
}

fn encode(reply: Reply, render: &dyn Fn(&Page) -> Markup) -> Response<Bytes> {
    let head = Response::builder();
    let redirect =
        |head: Builder, to| finish(head.status(303).header(header::LOCATION, to), HTML, Bytes::new());
    match reply {
        Reply::Page(page) => finish(head.status(page.status), HTML, render(&page).into_string().into()),
        Reply::Redirect(to) => redirect(head, to),
        Reply::SetCookie { cookie, to } => redirect(head.header(header::SET_COOKIE, cookie), to),
        Reply::Text(text) => finish(head, "text/plain; charset=utf-8", text.into()),
        Reply::Spreadsheet(name, csv) => {
            let head = head.header(header::CONTENT_DISPOSITION, format!("attachment; filename={name}.csv"));
            // Without a byte order mark, Excel assumes a legacy encoding.
            finish(head, "text/csv; charset=utf-8", format!("\u{feff}{csv}").into())
        }
        Reply::Download { name, json } => {
            let head = head.header(header::CONTENT_DISPOSITION, format!("attachment; filename={name}.json"));
            finish(head, "application/json", json.into())
        }
    }
}

fn finish(head: Builder, media_type: &str, body: Bytes) -> Response<Bytes> {
    head.header(header::CONTENT_TYPE, media_type)
        .header(header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY)
        // With `no-referrer`, browsers submit forms with `Origin: null`.
        .header(header::REFERRER_POLICY, "same-origin")
        .body(body)
        .expect("header values are constant or percent-encoded")
}
