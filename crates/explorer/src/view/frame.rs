//! The document around a page: menu, hub selector, data age and user.

use api::{Action, Need};
use maud::{DOCTYPE, Markup, html};

use super::{Page, Refresh, Tone, badge, format, zone};
use crate::context::Context;
use crate::params::url;
use crate::{actions, assets};

struct MenuItem {
    /// The heading above this item, if it starts a group.
    group: &'static str,
    label: &'static str,
    /// The item's page, followed by the pages below it.
    pages: &'static [&'static str],
    /// Pressed after `g`.
    key: char,
    /// An SVG path in a 16 by 16 box.
    icon: &'static str,
}

const MENU: &[MenuItem] = &[
    MenuItem { group: "", label: "Overview", pages: &[""], key: 'o', icon: "M1 8h3l2-5 4 10 2-5h3" },
    MenuItem {
        group: "Task hub",
        label: "Instances",
        pages: &["instances", "instance", "bulk", "selection"],
        key: 'i',
        icon: "M2 3.5h7M5 8h7M8 12.5h6",
    },
    MenuItem {
        group: "",
        label: "Failures",
        pages: &["failures"],
        key: 'f',
        icon: "M8 2l6.5 12h-13zM8 6.5V10M8 12v.01",
    },
    MenuItem {
        group: "",
        label: "Purges",
        pages: &["purges"],
        key: 'x',
        icon: "M2 4h12M6 4V2h4v2M4 4l1 10h6l1-10",
    },
    MenuItem {
        group: "",
        label: "Entities and locks",
        pages: &["entities", "entity"],
        key: 'e',
        icon: "M8 1.5l6 3v7l-6 3-6-3v-7zM2 4.5l6 3 6-3M8 7.5v7",
    },
    MenuItem {
        group: "",
        label: "Collections",
        pages: &["collections", "collection"],
        key: 'q',
        icon: "M2 2.5h12v11H2zM2 6h12M2 10h12M6 2.5v11",
    },
    MenuItem {
        group: "",
        label: "Schedules",
        pages: &["schedules"],
        key: 'c',
        icon: "M2 3h12v11H2zM2 7h12M5 1.5v3M11 1.5v3",
    },
    MenuItem {
        group: "",
        label: "Workers",
        pages: &["workers"],
        key: 'w',
        icon: "M4 4h8v8H4zM8 1v3M8 12v3M1 8h3M12 8h3",
    },
    MenuItem {
        group: "",
        label: "Sites and lease",
        pages: &["sites", "handover"],
        key: 's',
        icon: "M2 5h12l-3-3M14 11H2l3 3",
    },
    MenuItem {
        group: "",
        label: "Backups",
        pages: &["backups", "task", "restore"],
        key: 'b',
        icon: "M1.5 2.5h13V6h-13zM3 6v8h10V6M6.5 9h3",
    },
    MenuItem {
        group: "",
        label: "Links",
        pages: &["links", "link-failover", "link-receipt"],
        key: 'l',
        icon: "M1.5 5h4v6h-4zM10.5 5h4v6h-4zM5.5 8h5",
    },
    MenuItem {
        group: "Cluster",
        label: "Cluster map",
        pages: &["map", "node", "partition"],
        key: 'm',
        icon: "M2 2h4v4H2zM10 2h4v4h-4zM2 10h4v4H2zM10 10h4v4h-4z",
    },
    MenuItem {
        group: "",
        label: "Services",
        pages: &["services", "service"],
        key: 'v',
        icon: "M1.5 2.5h13v11h-13zM4.5 6l2 2-2 2M8.5 10h3",
    },
    MenuItem {
        group: "",
        label: "Upgrades",
        pages: &["upgrades"],
        key: 'u',
        icon: "M8 11V2M4 6l4-4 4 4M2 14h12",
    },
    MenuItem {
        group: "",
        label: "Recovery",
        pages: &["recovery"],
        key: 'r',
        icon: "M6 2h4v4h4v4h-4v4H6v-4H2V6h4z",
    },
    MenuItem {
        group: "",
        label: "Drills and faults",
        pages: &["drills", "drill"],
        key: 'd',
        icon: "M9 1L3 9h4.5L7 15l6-8H8.5z",
    },
    MenuItem {
        group: "",
        label: "Approvals",
        pages: &["approvals"],
        key: 'p',
        icon: "M8 1l6 2v5q0 5-6 7-6-2-6-7V3zM5.5 8l2 2 3-4",
    },
    MenuItem {
        group: "",
        label: "Audit log",
        pages: &["audit"],
        key: 'a',
        icon: "M3 1.5h10v13H3zM6 5h4M6 8h4M6 11h2",
    },
];

/// The menu items whose pages the user may read.
fn menu_items(ctx: &Context<'_>) -> impl Iterator<Item = &'static MenuItem> {
    MENU.iter().filter(|item| {
        ctx.may(match item.pages[0] {
            "" => Need::Authenticated,
            "map" | "services" | "upgrades" | "recovery" | "drills" => Need::Node(Action::Read),
            "audit" => Need::Node(Action::Secure),
            _ => Need::Hub(Action::Read),
        })
    })
}

fn document(page: &Page, theme: Option<&str>, body: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" data-theme=[theme] {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (page.title) " · Outlast" }
                link rel="icon" href=(assets::url("icon.svg"));
                link rel="stylesheet" href=(assets::url("explorer.css"));
                script type="module" src=(assets::url("controls.js")) {}
                script type="module" src=(assets::url("live.js")) {}
                @if page.refresh == Refresh::Progress { noscript { meta http-equiv="refresh" content="2"; } }
            }
            body { (body) }
        }
    }
}

fn brand() -> Markup {
    html! { a.brand href="./" { img src=(assets::url("icon.svg")) alt="" width="26" height="26"; "Outlast" } }
}

pub(crate) fn anonymous(page: &Page, theme: Option<&str>) -> Markup {
    document(page, theme, &html! { main.gate { (brand()) h1 { (page.title) } (page.body) } })
}

/// `can_reload` is false for the response to a form, which its URL does not reproduce.
pub(crate) fn signed_in(
    ctx: &Context<'_>,
    name: &str,
    page: &Page,
    can_reload: bool,
    theme: Option<&str>,
) -> Markup {
    let section = menu_items(ctx).find(|item| item.pages.contains(&name));
    let interval_ms = match page.refresh {
        Refresh::Never => None,
        Refresh::Live => Some(3_000),
        Refresh::Progress => Some(500),
    };
    let body = html! {
        a.skip href="#main" { "Skip to content" }
        (menu(ctx, name))
        (top_bar(ctx, section.map_or("", |item| item.pages[0]), can_reload))
        main id="main" data-refresh=[interval_ms.filter(|_| can_reload)] {
            div.banners {
                // These two pages explain it themselves.
                @if !matches!(name, "" | "recovery") { (super::not_serving(ctx)) }
                (actions::confirmation(ctx))
            }
            div.heading {
                @if let Some(item) = section.filter(|item| item.pages[0] != name) {
                    a.parent href=(url(item.pages[0], &[("hub", ctx.existing_hub())])) { "← " (item.label) }
                }
                h1 { (page.title) }
                (page.badge)
                div.buttons { (page.buttons) }
            }
            (page.body)
        }
        (shortcuts(ctx))
        @if name == "instance" { script type="module" src=(assets::url("timeline.js")) {} }
    };
    document(page, theme, &body)
}

fn menu(ctx: &Context<'_>, name: &str) -> Markup {
    html! {
        nav.menu aria-label="Main" {
            (brand())
            details.fold { summary.button { "Menu" } }
            @for item in menu_items(ctx) {
                @if !item.group.is_empty() { span.group { (item.group) } }
                a href=(url(item.pages[0], &[("hub", ctx.existing_hub())])) data-key=(item.key)
                    aria-current=[item.pages.contains(&name).then_some("page")] {
                    svg viewBox="0 0 16 16" aria-hidden="true" { path d=(item.icon) {} }
                    (item.label)
                }
            }
            small {
                "Served by " (format::or(&ctx.session.node, "this node")) br; "Outlast " (ctx.session.version)
            }
        }
    }
}

fn top_bar(ctx: &Context<'_>, section: &str, can_reload: bool) -> Markup {
    html! {
        header.top {
            details.dropdown {
                summary.button { span.muted { "Hub" } (format::clip(format::or(ctx.existing_hub(), "none"), 64)) }
                div { @for hub in &ctx.session.hubs { a href=(url(section, &[("hub", hub)])) { (hub) } } }
            }
            form role="search" aria-label="Instance ID" action="./instances" {
                input type="hidden" name="hub" value=(ctx.existing_hub());
                input id="search" type="search" name="id_contains" aria-label="Find an instance"
                    placeholder="Find an instance by ID";
            }
            span id="age" { "As of " (format::exact(&format::rfc3339(ctx.now))) }
            button.quiet.scripted id="pause" type="button" { "Pause" }
            @if can_reload {
                button.quiet.scripted id="zone" type="button" title="Switch between local time and UTC" {
                    (zone::name())
                }
            }
            button.quiet.scripted id="theme" type="button" { "Theme" }
            button.quiet.scripted.wide type="button" popovertarget="shortcuts" { "Keys" }
            @if let Some(credential) = &ctx.session.credential {
                details.dropdown.end {
                    summary.button {
                        (credential.name)
                        @if credential.roles == ["viewer"] { (badge(Tone::Neutral, "Read-only")) }
                    }
                    div {
                        p.muted { "Roles: " (credential.roles.join(", ")) }
                        form method="post" action="./sign-out" { button.quiet { "Sign out" } }
                    }
                }
            }
            div.notice.bad id="offline" role="alert" hidden {
                strong { "This node does not respond" }
                p { "The data below is out of date. Open the explorer on another node." }
            }
        }
    }
}

fn shortcuts(ctx: &Context<'_>) -> Markup {
    html! {
        aside id="shortcuts" popover aria-label="Keyboard shortcuts" {
            h2 { "Keyboard shortcuts" }
            dl {
                dt { kbd { "/" } } dd { "Find an instance" }
                dt { kbd { "j" } kbd { "k" } } dd { "Next and previous row" }
                dt { kbd { "?" } } dd { "This list" }
                @for item in menu_items(ctx) { dt { kbd { "g" } kbd { (item.key) } } dd { (item.label) } }
            }
        }
    }
}
