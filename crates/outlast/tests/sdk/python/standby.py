"""A worker of one app that runs until its stdin ends. With a version, it declares filters for only that version.

standby.py HOST:PORT APP [VERSION]
"""

import sys

from durabletask.worker import TaskHubGrpcWorker, VersioningOptions, VersionMatchStrategy


def hello(_context, _input):
    return "hello"


address, app, *versions = sys.argv[1:]
worker = TaskHubGrpcWorker(host_address=address, metadata=[("outlast-app", app)])
worker.add_orchestrator(hello)
for version in versions:
    worker.use_versioning(VersioningOptions(version, version, VersionMatchStrategy.STRICT))
    worker.use_work_item_filters()
worker.start()
sys.stdin.read()
worker.stop()
