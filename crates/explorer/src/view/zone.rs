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

/// Converts a time as the pages show it, such as `2027-01-05 09:00:00 CET`, to RFC 3339. The API refuses
/// abbreviations, because only the user's zone makes them unambiguous.
pub(crate) fn parse_shown(text: &str) -> Option<String> {
    let (local, abbreviation) = text.rsplit_once(' ')?;
    let civil = jiff::civil::DateTime::strptime("%F %T%.f", local).ok()?;
    let readings = || current().to_ambiguous_timestamp(civil);
    let readings = [readings().earlier(), readings().later()].into_iter().flatten();
    readings.map(|at| at.to_string()).find(|at| show(at, "%Z") == abbreviation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_abbreviation_selects_one_reading_of_a_repeated_hour_in_the_users_zone() {
        ZONE.sync_scope(TimeZone::get("Europe/Berlin").unwrap(), || {
            assert_eq!(parse_shown("2027-10-31 02:30:00 CEST").unwrap(), "2027-10-31T00:30:00Z");
            assert_eq!(parse_shown("2027-10-31 02:30:00 CET").unwrap(), "2027-10-31T01:30:00Z");
            assert_eq!(parse_shown("2027-10-31 02:30:00 JST"), None);
        });
    }

    #[test]
    fn local_input_follows_daylight_saving_and_an_offset_is_not_reinterpreted() {
        let berlin = |text| resolve(text, "Europe/Berlin");
        assert_eq!(berlin("2027-01-05T09:00").unwrap(), "2027-01-05T08:00:00Z");
        assert_eq!(berlin("2027-07-05T09:00:30").unwrap(), "2027-07-05T07:00:30Z");
        assert_eq!((berlin("2027-01-05T09:00:00+05:00"), berlin("2027-01-05T09:00:00Z")), (None, None));
    }
}
