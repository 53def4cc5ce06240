"""Compares the queries of Grafana dashboards with scraped metrics."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

LABEL = re.compile(r'(\w+)="([^"]*)"')
ADDED_BY_PROMETHEUS = {"job", "instance"}


def unmatched(directory: Path, scrape: str) -> list[str]:
    """The queries that select no series, or use a label that their series lack."""
    lines = re.findall(r"^(\w+)(.*)", scrape, re.MULTILINE)
    series = [(name, dict(LABEL.findall(rest))) for name, rest in lines]
    found = list(queries(directory))
    assert found, f"no dashboards in {directory}"
    return [query for query, legend in found if not matches(query, legend, series)]


def documented(reference: Path, *features: str) -> str:
    """A series for each metric of features that the scraped cluster does not use, from the generated reference."""
    rows = re.findall(rf"`(outlast_(?:{'|'.join(features)})_\w+)` \| \w+ \| (.*?) \|", reference.read_text())
    return "".join(name + re.sub(r"(\w+)", r' \1=""', labels) + "\n" for name, labels in rows)


def queries(directory: Path) -> Iterator[tuple[str, str]]:
    for file in directory.glob("*.json"):
        dashboard = json.loads(file.read_text())
        for variable in dashboard["templating"]["list"]:
            if variable["type"] == "query":
                yield variable["query"], "{{" + variable["name"] + "}}"
        for panel in dashboard["panels"]:
            for target in panel["targets"]:
                yield target["expr"], target.get("legendFormat", "")


def matches(query: str, legend: str, series: list[tuple[str, dict[str, str]]]) -> bool:
    used = {label for group in re.findall(r"by \((.*?)\)", query) for label in group.split(", ")}
    used |= set(re.findall(r"\{\{(\w+)}}", legend))
    selectors = re.findall(r"(outlast_\w+)(\{.*?})?", query)
    for metric, matchers in selectors:
        wanted = dict(LABEL.findall(matchers))
        needed = (used | set(wanted)) - ADDED_BY_PROMETHEUS
        fixed = {(label, value) for label, value in wanted.items() if not value.startswith("$")}
        if not any(name == metric and needed <= set(labels) and fixed <= labels.items() for name, labels in series):
            return False
        if metric.endswith(("_total", "_bucket")) != (f"rate({metric}" in query):
            return False
    return bool(selectors)
