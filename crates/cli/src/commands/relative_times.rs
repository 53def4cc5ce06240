//! Replaces relative times by fixed ones, so that retries and later pages send the same request.

use operations::admin::convert;
use runtime::values::time::Time;

use crate::args::Global;
use crate::client::Client;
use crate::failed::Failed;

/// Counts from the server's time: by a wrong local clock, "30d ago" could select everything for a purge.
pub(super) async fn fix(
    texts: impl IntoIterator<Item = &mut Option<String>>,
    global: &Global,
) -> Result<(), Failed> {
    let relative = Vec::from_iter(texts.into_iter().flatten().filter_map(|text| {
        let time = Time::parse(text).ok().filter(|time| time.absolute().is_none())?;
        Some((text, time))
    }));
    if relative.is_empty() {
        return Ok(());
    }
    let shown = Client::of(global).send(api::show_clock()).await?.value.now;
    let now = Time::parse(&shown).ok().and_then(|time| time.absolute());
    let now = now.ok_or_else(|| Failed::local(format!("the server's time {shown:?} is invalid")))?;
    for (text, time) in relative {
        *text = convert::time(time.resolve(now));
    }
    Ok(())
}
