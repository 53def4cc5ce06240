"""The load generator of both Python clients, which `compare/python.rs` controls.

Each input line is a load as JSON. The answer is a line with the latency of each sequence in seconds.
"""

import asyncio
import itertools
import json
import sys
from collections.abc import Awaitable, Callable

STEPS = 5
TIMEOUT_SECONDS = 300

Run = Callable[[int], Awaitable[object]]


async def timed(run: Run, index: int, since: float) -> float:
    first = index % STEPS
    output = await asyncio.wait_for(run(first), TIMEOUT_SECONDS)
    expected = "".join(f"Hello {number}!" for number in range(first, first + STEPS))
    if output != expected:
        raise ValueError(f"a sequence returned {output!r} instead of {expected!r}")
    return asyncio.get_running_loop().time() - since


async def closed_loop(run: Run, in_flight: int, seconds: float) -> list[float]:
    now = asyncio.get_running_loop().time
    end, indexes = now() + seconds, itertools.count()
    latencies: list[float] = []

    async def caller() -> None:
        while True:
            latencies.append(await timed(run, next(indexes), now()))
            if now() >= end:
                return

    await asyncio.gather(*(caller() for _ in range(in_flight)))
    return latencies


async def fixed_rate(run: Run, per_second: int, seconds: int) -> list[float]:
    """Latency counts from the scheduled start, so a client that falls behind cannot hide a stall."""
    loop = asyncio.get_running_loop()
    start = loop.time()

    async def scheduled(index: int) -> float:
        due, is_due = start + index / per_second, asyncio.Event()
        loop.call_at(due, is_due.set)
        await is_due.wait()
        return await timed(run, index, due)

    return await asyncio.gather(*(scheduled(index) for index in range(per_second * seconds)))


async def serve(run: Run) -> None:
    for line in sys.stdin:
        load = json.loads(line)
        generate = fixed_rate if "per_second" in load else closed_loop
        print(json.dumps(await generate(run, **load)), flush=True)
