//! Expressions over one order.

use engine::id::InstanceId;
use engine::partition::StatusName;
use engine::partition::search::Search;
use engine::partition::view::{EntityView, InstanceView, Waiting};

use super::*;

fn parse(source: &str) -> Result<Expression, String> {
    Expression::parse::<InstanceView>(source, Timestamp::new(10_000, 0))
}

fn order() -> InstanceView {
    let input =
        r#"{"eur": 500.5, "id": 9007199254740993, "to": "J\u00fcrgen", "lines": [{"n": 1}, {"n": 7}]}"#;
    InstanceView {
        instance: InstanceId::parse("order-1").unwrap(),
        name: "order".into(),
        version: None,
        execution: String::new(),
        first_execution: None,
        status: StatusName::Running,
        waiting: Waiting::Worker,
        terminating: false,
        created: Timestamp::new(1_000, 0),
        updated: Timestamp::new(9_999, 0),
        completed: None,
        status_changed: Some(Timestamp::new(2_000, 0)),
        scheduled_start: None,
        tags: [("country".into(), "DE".into()), ("eur".into(), "12".into())].into(),
        parent: None,
        turn: 1,
        inbox: 0,
        history_events: 0,
        history_bytes: 0,
        input: Some(input.into()),
        output: None,
        custom_status: Some("not json".into()),
        failure: None,
    }
}

#[test]
fn an_expression_is_true_false_or_has_no_value_and_narrowing_loses_no_match() {
    for (source, expected) in [
        (r#"input.eur > 500 && tags.country == "DE""#, Some(true)),
        ("input.eur > 501", Some(false)),
        ("input.id == 9007199254740993 && input.id != 9007199254740992", Some(true)),
        (r#"input.to == "Jürgen" && input.to.matches("^J.r")"#, Some(true)),
        ("input.lines.exists(it, it.n > 5) && size(input.lines.filter(it, it.n < 5)) == 1", Some(true)),
        ("input.lines.exists_one(it, it.n > 5) && int(tags.eur) > 9", Some(true)),
        (r#"output == null && custom_status == "not json" && version == """#, Some(true)),
        (r#"status in ["running", "failed"] && name == "order" && id.startsWith("order-")"#, Some(true)),
        (r#"status != "failed" && name != "x" && id == "order-1" && has(tags.eur)"#, Some(true)),
        (r#"name == "other" || tags["country"] == "DE""#, Some(true)),
        (r#"!(tags.country == "FR") && "eur" in tags"#, Some(true)),
        (r#"status_changed < now - duration("2h") && updated > now - duration("1m")"#, Some(true)),
        (r#"created >= timestamp("1970-01-01T00:16:40Z") && created < now && created < updated"#, Some(true)),
        ("input.missing > 1", None),
        ("input.missing > 1 || true", Some(true)),
        ("input.to > 5", None),
        ("input.lines.exists(name, name != 1)", Some(true)),
        ("completed < now", None),
        ("input.eur", None),
    ] {
        let expression = parse(source).unwrap();
        assert_eq!(expression.evaluate(&order()).ok(), expected, "{source}");
        let mut search = Search::by_status(|_, _| true);
        expression.narrow(&mut search);
        assert!(expected != Some(true) || search.matches(&order()), "{source}");
    }
}

#[test]
fn indexed_terms_narrow_the_search() {
    let source = r#"input.eur > 5 && tags.country == "DE" && name == "order" && status == "failed"
        && created > now - duration("1h") && id.startsWith("o")"#;
    let mut search = Search::by_status(|_, _| true);
    parse(source).unwrap().narrow(&mut search);
    let mut expected = Search { prefix: "o".into(), ..Search::by_status(|it, _| it == StatusName::Failed) };
    expected.created.from = Some(Timestamp::new(6_400, 0).into());
    (expected.attributes.name, expected.attributes.tags) = (Some("order".into()), vec!["country=DE".into()]);
    assert_eq!(search, expected);
}

#[test]
fn mistakes_and_unbounded_expressions_are_refused_with_their_position() {
    let doubled = "input.lines.exists(a, [a + a].exists(b, true))";
    for (source, said) in [
        ("input.eur >> 500", "column 12"),
        ("input.eur = 500", "column 11"),
        ("", "write it like"),
        ("true &&\n inptu.eur > 1", "line 2, column 2: `inptu` is not one of input"),
        ("tags.country == DE", "put text in double quotes"),
        (r#"status == "Failed""#, "is not one of pending"),
        (r#"status in ["failed", "stuck"]"#, "use the status filter"),
        ("tags.eur != 500", "a tag is text"),
        (r#"5 < tags["eur"]"#, "a tag is text"),
        ("id in [1, 2]", "`id` is text"),
        (r#"created != "2027-01-05""#, "`created` is a time"),
        (r#"created > now - duration("1d")"#, "24h"),
        (r#"created > timestamp("2027-01-05")"#, "T00:00:00Z"),
        (r#"id.matches("(")"#, "`contains`"),
        ("input.to.lower() == 1", "no function `lower`"),
        ("size(input.lines.map(it, input)) > 0", "instead of `map`"),
        ("size(input.lines.map(it, true, input)) > 0", "instead of `map`"),
        (doubled, "only literals"),
        ("name + name + name + name + name + name == id", "`+` may be used 4 times"),
        (&format!("{}true{}", "(".repeat(900), ")".repeat(900)), "ecursion"),
        (&format!("{}1{}", "[".repeat(900), "]".repeat(900)), "ecursion"),
        (&format!("input{}", ".a".repeat(1_000)), ""),
        (&format!("1{}", "-1".repeat(1_000)), ""),
        (&format!("input{}", "[0]".repeat(680)), ""),
        (&format!("{}1", "1?1:".repeat(500)), ""),
        (&"(".repeat(2_048), ""),
        (&"x".repeat(3_000), "the limit is 2048"),
    ] {
        let error = parse(source).unwrap_err();
        assert!(error.contains(said), "{source}: {error}");
    }
    let error = Expression::parse::<EntityView>(r#"name == "Account""#, Timestamp::new(0, 0)).unwrap_err();
    assert!(error.contains(r#"write "account""#), "{error}");
}

#[test]
fn iterations_are_limited() {
    let view = InstanceView { input: Some(format!("[{}0]", "0,".repeat(999))), ..order() };
    assert!(parse("input.all(a, input.all(b, a == b))").unwrap().evaluate(&view).is_err());
}
