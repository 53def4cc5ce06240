"""Durations, times, keywords and cron expressions, in flags, cluster files and requests."""

import json
import sys
from datetime import UTC, datetime

from single_node import Node


def check_times(node: Node) -> None:
    for instance in "abc":
        node.cli("instance start Order --at", "in 1h", "--id", instance)
    listed = node.cli("instance list -o IDS --status Pending --created-from", "2020-01-05 09:00")
    assert sorted(listed.stdout.split()) == ["a", "b", "c"] and "assuming UTC: 2020-01-05T09:00" in listed.stderr
    assert "2020-01-02 or 2020-02-01" in node.cli("instance list --created-from 01/02/2020", status=2).stderr
    for since in ("2020-01-05T09:00:00+01:00", "1h+ago"):
        route = f"hubs/default/instances?limit=2&created_from={since}"
        first = node.api(route)
        assert len(first["instances"] + node.api(f"{route}&cursor={first['next']}")["instances"]) == 3
    assert node.api("hubs/default/instances?created_before=1h+ago")["instances"] == []
    node.cli("instance terminate --yes --created-from", "1h ago")


def check_schedule(node: Node) -> None:
    year = datetime.now(UTC).year + 2
    command = f"schedule create s --orchestration Report --start-at {year}-02-02 --overlap Wait -o json"
    created = node.cli(command, "--cron", "15 30 9 1 * *", "--zone", "W. Europe Standard Time")
    runs = [f"{year}-{day}:30:15.000000Z" for day in ("03-01T08", "04-01T07", "05-01T07")]
    assert json.loads(created.stdout)["next_runs"] == runs
    assert f"{year}-05-01 09:30:15 CEST" in created.stderr


def check_cluster_file(node: Node) -> None:
    file, table = node.directory / "cluster.toml", "[hubs.default.lease]"
    file.write_text(f"{table}\r\nother_apps = 'Stand-By'\r\nfailover_timeout = 00:00:42", "utf-16")
    node.cli("cluster apply cluster.toml --plan", node.cli("cluster apply cluster.toml -o ids").stdout.strip())
    file.write_text(f"{table}\nother_apps = 'stand_by'\nfailover_timeout = '42s'")
    assert "nothing to change" in node.cli("cluster apply cluster.toml").stderr


def main() -> None:
    node = Node(*sys.argv[1:])
    with node.running("location.site = 'west'\nhubs.retention = ['*=30 days']\nwork.termination_wait = 00:00:05"):
        check_times(node)
        check_schedule(node)
        check_cluster_file(node)
        node.cli("singleton acquire leader --holder me --for 1.5min")
        node.cli("lease prefer default west")
        lease = json.loads(node.cli("lease failback default --after 10m -o json").stdout)
        assert lease["fail_back"]["stable_seconds"] == 600
        assert "in one region" in node.cli("hub create wide --survive site", status=1).stderr
    print("all steps passed")


if __name__ == "__main__":
    main()
