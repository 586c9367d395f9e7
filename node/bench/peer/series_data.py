"""The points of the series benchmark, and the answers that its queries must give.

The data is shaped like the case cpu-only of TSBS: each gauge is an integer random walk between 0 and 100, sampled every
10 seconds and sent in order of time.
"""
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

START = 1_767_225_600  # 2026-01-01, in seconds
STEP = 10
MINUTE, HOUR = 60 // STEP, 3600 // STEP  # in steps
REQUEST_ROWS = 10_000
THRESHOLD = 90

# An answer in a form that all systems share: the values by series and by time, where each is 0 if it does not apply.
Answer = dict[tuple[int, int], float]


@dataclass
class Data:
    name: str
    hosts: int
    fields: int
    steps: int

    @property
    def values(self) -> int:
        return self.hosts * self.fields * self.steps

    @property
    def rows(self) -> int:
        return self.hosts * self.steps

    @property
    def end(self) -> int:
        return START + self.steps * STEP

    @property
    def columns(self) -> list[str]:
        return [f"f{i}" for i in range(self.fields)]

    @cached_property
    def gauges(self) -> NDArray[np.uint8]:
        """By step, host and field."""
        random = np.random.default_rng(1)
        state = random.random((self.hosts, self.fields)) * 100
        out = np.empty((self.steps, self.hosts, self.fields), np.uint8)
        for step in range(self.steps):
            state = np.clip(state + random.standard_normal(state.shape), 0, 100)
            out[step] = state
        return out

    def _bodies(self, line: str, zeros: str) -> Iterator[bytes]:
        """Formats each row with its host, its values and its time."""
        flat = self.gauges.reshape(self.rows, self.fields)
        for first in range(0, self.rows, REQUEST_ROWS):
            index = np.arange(first, min(first + REQUEST_ROWS, self.rows))
            rows = np.column_stack([index % self.hosts, flat[index], START + index // self.hosts * STEP])
            yield (f"{line}%d{zeros}\n" * len(index) % tuple(rows.ravel().tolist())).encode()

    @cached_property
    def lines(self) -> list[bytes]:
        """Requests in line protocol."""
        return list(self._bodies("cpu,host=host_%d " + ",".join(f"{c}=%di" for c in self.columns) + " ", "0" * 9))

    def csv(self) -> Iterator[bytes]:
        return self._bodies("host_%d," + "%d," * self.fields, "")

    def some_hour(self, n: int) -> tuple[int, int]:
        """The host and the first second of the n-th query for one host."""
        return n * 37 % self.hosts, START + n % (self.steps // HOUR) * 3600

    def expected(self, query: str, n: int) -> Answer:
        first = self.gauges[:, :, 0]
        if query == "one":
            host, begin = self.some_hour(n)
            maxima = first[(begin - START) // STEP:, host][:HOUR].reshape(-1, MINUTE).max(axis=1)
            return {(0, begin + 60 * i): float(v) for i, v in enumerate(maxima)}
        if query == "last":  # a field stands in the place of the time
            return {(host, field): float(v) for (host, field), v in np.ndenumerate(self.gauges[-1])}
        if query == "hourly":
            means = first.reshape(-1, HOUR, self.hosts).mean(axis=1)
            return {(host, START + 3600 * hour): float(v) for (hour, host), v in np.ndenumerate(means)}
        return {(host, 0): float(v) for host, v in enumerate((first > THRESHOLD).sum(axis=0)) if v}
