//! Examples and seeded property tests of the duration and time parsers.

use std::time::Duration;

use api::duration;
use engine::time::Timestamp;
use platform::fault::SimEntropy;

use super::time::Time;

#[test]
fn durations_accept_common_spellings() {
    let cases = [
        ("5min", 300),
        ("1h30m", 5_400),
        ("1.5h", 5_400),
        ("1.5d", 129_600),
        ("1w", 604_800),
        ("0.5 weeks", 302_400),
        ("1.12:00:00", 129_600),
        ("1H", 3_600),
        ("PT5M", 300),
        ("00:05:00", 300),
        ("2 days", 172_800),
        ("0", 0),
    ];
    for (text, seconds) in cases {
        assert_eq!(duration::parse(text), Ok(Duration::from_secs(seconds)), "{text}");
    }
    assert_eq!(duration::parse("0.1ms"), Ok(Duration::from_millis(1)));
    for text in ["0.30000000000000004", ".3"] {
        assert_eq!(duration::parse_or_seconds(text), Ok(Duration::from_millis(300)), "{text}");
    }
}

#[test]
fn unclear_durations_are_rejected_with_the_reason() {
    let cases = [
        ("5", "unit"),
        ("1h30", "unit"),
        ("1,5h", "comma"),
        ("PT", "unit"),
        ("6M", "months"),
        ("P1M", "months"),
        ("1y", "years"),
        ("05:00", "00:05:00"),
        ("1m2d", "largest unit first"),
        ("-1s", "negative"),
        ("1s ago", "negative"),
        ("99999999999999999w", "too large"),
    ];
    for (text, reason) in cases {
        assert!(duration::parse(text).expect_err(text).contains(reason), "{text}");
    }
}

#[test]
fn all_spellings_of_a_random_duration_agree() {
    let random = SimEntropy::new(1);
    for _ in 0..500 {
        let [d, h, m, s, ms] = [4_000, 24, 60, 60, 1_000].map(|bound| random.below(bound));
        let seconds = ((d * 24 + h) * 60 + m) * 60 + s;
        for text in [
            format!("{d}d{h}h{m}m{s}s{ms}ms"),
            format!("{d} Days {h} HR {m} min {s}.{ms:03} seconds"),
            format!("P{d}DT{h}H{m}M{s}.{ms:03}S"),
            format!("{d}.{h:02}:{m:02}:{s:02}.{ms:03}0000"),
            format!("{seconds}.{ms:03}"),
        ] {
            let expected = Duration::from_millis(seconds * 1_000 + ms);
            assert_eq!(duration::parse_or_seconds(&text), Ok(expected), "{text}");
        }
    }
}

#[test]
fn times_accept_common_spellings() {
    let at = |hour: i64| Timestamp::new(1_798_675_200 + hour * 3_600, 0);
    for (text, expected) in [
        ("2026-12-31", Time::AssumedUtc(at(0))),
        ("2026-12-31 09:00", Time::AssumedUtc(at(9))),
        ("31.12.2026 9:00", Time::AssumedUtc(at(9))),
        ("12/31/2026 9:00:00 PM", Time::AssumedUtc(at(21))),
        ("December 31, 2026", Time::AssumedUtc(at(0))),
        ("Thu, 31 Dec 2026 09:00:00 GMT", Time::Exact(at(9))),
        ("2026-12-31 09:00 Europe/Berlin", Time::Exact(at(8))),
        ("10 Minutes Ago", Time::Ago(Duration::from_secs(600))),
        ("in 1h", Time::In(Duration::from_secs(3_600))),
    ] {
        assert_eq!(Time::parse(text), Ok(expected), "{text}");
    }
}

#[test]
fn unclear_times_are_rejected_with_the_reason() {
    for (text, reason) in [
        ("01/02/2027", "2027-01-02 or 2027-02-01"),
        ("01/02/27", "YYYY-MM-DD"),
        ("2027-01-05 09:00 CST", "ambiguous zone"),
        ("2026-10-25 02:30 Europe/Berlin", "clocks change"),
        ("2027-01-05 09:75", "not a time"),
        ("2027-02-30", "not a time"),
        ("10 ago", "unit"),
        ("6M ago", "months"),
    ] {
        assert!(Time::parse(text).expect_err(text).contains(reason), "{text}");
    }
}

#[test]
fn all_spellings_of_a_random_time_agree() {
    let random = SimEntropy::new(2);
    for _ in 0..100 {
        let seconds = i64::try_from(random.below(4_000_000_000)).unwrap();
        let offset = jiff::tz::offset(i8::try_from(random.below(27)).unwrap() - 12);
        let local = jiff::Timestamp::from_second(seconds).unwrap().to_zoned_datetime(offset.to_time_zone());
        for format in ["%Y-%m-%dT%H:%M:%S%:z", "%Y/%m/%d %H:%M:%S %:z", "%a, %d %b %Y %H:%M:%S %z"] {
            let text = local.strftime(format).to_string();
            for text in [text.replace('+', " "), text] {
                assert_eq!(Time::parse(&text), Ok(Time::Exact(Timestamp::new(seconds, 0))), "{text}");
            }
        }
    }
}

#[test]
fn random_text_with_a_stray_letter_is_rejected() {
    let pieces = ["9", "99999999999", ".", ":", "-", " ", "P", "T", "h", "in ", "ago", "2027-01-05"];
    let random = SimEntropy::new(3);
    let noise = || {
        String::from_iter((0..random.below(5)).map(|_| pieces[usize::try_from(random.below(12)).unwrap()]))
    };
    for _ in 0..500 {
        let text = format!("{}é{}", noise(), noise());
        assert!(duration::parse_or_seconds(&text).is_err() && Time::parse(&text).is_err(), "{text}");
    }
}
