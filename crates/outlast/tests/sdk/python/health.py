"""Watches a server's health as a balancer does, and prints each change: health.py ADDRESS."""

import sys

import grpc

# `HealthCheckResponse`, encoded.
SAID = {b"\x08\x01": "serves", b"\x08\x02": "refuses"}

for answer in grpc.insecure_channel(sys.argv[1]).unary_stream("/grpc.health.v1.Health/Watch")(b""):
    print(SAID[answer], flush=True)
