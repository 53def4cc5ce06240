//! The time zone in which a response shows times. A script puts the browser's zone into a cookie.

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::PendingResponse;

pub(crate) const COOKIE: &str = "outlast-zone";

tokio::task_local! {
    static ZONE: TimeZone;
}

/// Produces a response in the zone with this IANA name, or else in UTC.
pub(crate) fn scope<'a>(name: Option<&str>, response: PendingResponse<'a>) -> PendingResponse<'a> {
    Box::pin(ZONE.scope(name.and_then(|name| TimeZone::get(name).ok()).unwrap_or(TimeZone::UTC), response))
}

fn current() -> TimeZone {
    ZONE.try_with(TimeZone::clone).unwrap_or(TimeZone::UTC)
}

pub(crate) fn name() -> String {
    current().iana_name().unwrap_or("UTC").to_owned()
}

/// Formats an RFC 3339 time with a `strftime` pattern. Other text is returned unchanged.
pub(crate) fn show(at: &str, pattern: &str) -> String {
    let parsed = at.parse::<Timestamp>();
    parsed.map_or_else(|_| at.to_owned(), |at| at.to_zoned_datetime(current()).strftime(pattern).to_string())
}

/// Converts the value of a `datetime-local` input to RFC 3339. `None` for any other text.
pub(crate) fn resolve(local: &str, zone: &str) -> Option<String> {
    let civil = ["%Y-%m-%dT%H:%M", "%Y-%m-%dT%H:%M:%S"]
        .into_iter()
        .find_map(|pattern| jiff::civil::DateTime::strptime(pattern, local).ok())?;
    Some(civil.in_tz(zone).ok()?.timestamp().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_input_follows_daylight_saving_and_an_offset_is_not_reinterpreted() {
        let berlin = |text| resolve(text, "Europe/Berlin");
        assert_eq!(berlin("2027-01-05T09:00").unwrap(), "2027-01-05T08:00:00Z");
        assert_eq!(berlin("2027-07-05T09:00:30").unwrap(), "2027-07-05T07:00:30Z");
        assert_eq!((berlin("2027-01-05T09:00:00+05:00"), berlin("2027-01-05T09:00:00Z")), (None, None));
    }
}
