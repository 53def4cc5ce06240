//! Shows the reply of an entity's operation.

use api::EntityCall;
use maud::{Markup, html};

use crate::view::{self, Tone, value};

pub(super) const VERB: &str = "entity call";
/// How long the form waits for the reply.
pub(super) const WAIT: &str = "3s";
const REPLY_CHARS: usize = 2_000;

pub(super) fn reply(call: &EntityCall) -> Markup {
    let shown = |text: &str| value::readable(text, REPLY_CHARS);
    let (tone, title, text) = match (&call.failure, &call.result) {
        (Some(it), _) => (Tone::Bad, "The operation failed", shown(&format!("{}: {}", it.kind, it.message))),
        (None, result) if call.done => {
            (Tone::Good, "The operation returned", shown(result.as_ref().map_or("null", |it| it.get())))
        }
        (None, _) => {
            let advice = "No worker has run it yet. Submit this form again to wait for the same operation.";
            return view::notice(Tone::Warning, "The operation is queued", advice);
        }
    };
    html! { div.notice.(tone) role="status" { strong { (title) } p { code { (text) } } } }
}
