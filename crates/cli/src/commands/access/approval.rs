//! `outlast approval`: two-person approval.
//!
//! There is no request command. The first attempt at an operation creates the request, and the requester
//! repeats the operation once it is approved.

use api::Operation as _;
use clap::Subcommand;
use serde_json::json;

use crate::args::{Global, Op};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Subcommands of `outlast approval`.
#[derive(Debug, Subcommand)]
pub(crate) enum Approval {
    /// List approval requests
    List,
    /// Approve another user's request
    Approve(Op<api::ApproveRequest>),
    /// Reject another user's request, or withdraw your own
    Reject(Op<api::RejectRequest>),
}

const COLUMNS: &[Column<api::Approval>] = &[
    column("NUMBER", |it, _| cell::plain(&it.number)),
    column("REQUESTED BY", |it, _| cell::plain(&it.by)),
    column("OPERATION", |it, _| cell::plain(&it.verb)),
    column("TARGET", |it, _| cell::plain(&it.on)),
    column("DETAIL", |it, _| super::detail(&it.verb, &it.detail)),
    column("EXPIRES", |it, look| cell::time(&it.expires_at, look)),
    column("APPROVED BY", |it, _| cell::plain(&it.approved_by)),
];

impl Approval {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::List => {
                let list = client.send(api::list_approvals()).await?;
                output::show_list(&list, "approvals", &list.approvals, COLUMNS, global)
            }
            Self::Approve(op) => {
                client.send(op.request()).await?;
                output::print_done(&json!({ "schema": 1, "number": op.number }), global)?;
                global.hint("approved; the requester must now repeat the command, with any option that its refusal named");
                Ok(Exit::Done)
            }
            Self::Reject(op) => {
                client.send(op.request()).await?;
                output::print_done(&json!({ "schema": 1, "number": op.number }), global)?;
                global.hint("the request is removed; another attempt at the operation files a new one");
                Ok(Exit::Done)
            }
        }
    }
}
