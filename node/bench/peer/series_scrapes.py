"""Scrapes of a real node exporter, extended to many days, with pods that live for a day each."""
import re
import struct
import subprocess
import time
import urllib.request
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray
from series_servers import until

END = 1_767_225_600  # 2026-01-01, in seconds
DAY, INTERVAL = 86_400, 60
A_DAY = DAY // INTERVAL
PODS = 50  # a day
WANTED = re.compile(r"node_(cpu_seconds_total|load|memory_(Mem|Cached|Active|Dirty)|context_sw|intr_total|forks|disk_(read|writ)|procs)")

Labels = dict[str, str]


@dataclass
class Run:
    """Samples of one series."""

    labels: Labels
    seconds: NDArray[np.int64]
    values: NDArray[np.float64]


def scrape(address: str, times: int) -> list[tuple[Labels, NDArray[np.float64]]]:
    """Scrapes a node exporter of its own twice a second, and returns the wanted series."""
    def page() -> str:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/metrics") as response:
            return str(response.read().decode())

    collectors = [f"--collector.{name}" for name in ("disable-defaults", "cpu", "loadavg", "meminfo", "stat", "diskstats")]
    seen: dict[str, list[float]] = {}
    with subprocess.Popen(["prometheus-node-exporter", f"--web.listen-address={address}", *collectors], stderr=subprocess.DEVNULL) as exporter:
        try:
            until(page, "the node exporter")
            for _ in range(times):
                for name, _, value in (line.rpartition(" ") for line in page().splitlines() if WANTED.match(line)):
                    seen.setdefault(name, []).append(float(value))
                time.sleep(0.5)
        finally:
            exporter.terminate()
    return [({"__name__": name.partition("{")[0], **dict(re.findall(r'(\w+)="([^"]*)"', name))}, np.array(values))
            for name, values in seen.items()]


def extended(name: str, scraped: NDArray[np.float64], count: int, random: np.random.Generator) -> NDArray[np.float64]:
    """A counter rises by steps that it took, in random order. A gauge goes through random stretches of ten of its values."""
    if not name.endswith("_total"):
        starts = random.integers(len(scraped) - 9, size=count // 10)
        return np.asarray(scraped[(starts[:, None] + np.arange(10)).ravel()])
    decimals = next((n for n in range(9) if np.array_equal(np.round(scraped, n), scraped)), 9)
    return np.asarray(np.round(scraped[0] + np.cumsum(random.choice(np.diff(scraped), count)), decimals))


class Year:
    """The days before END, with a sample a minute."""

    def __init__(self, address: str, scrapes: int, days: int) -> None:
        random, self.days = np.random.default_rng(1), days
        self.host = [(labels, extended(labels["__name__"], values, days * A_DAY, random)) for labels, values in scrape(address, scrapes)]

    def day(self, n: int) -> list[Run]:
        seconds = END - (self.days - n) * DAY + INTERVAL * np.arange(1, A_DAY + 1)
        runs = [Run(labels, seconds, values[n * A_DAY:(n + 1) * A_DAY]) for labels, values in self.host]
        return runs + [Run({"__name__": "up", "pod": f"shop-{n}-{k}"}, seconds, np.ones(A_DAY)) for k in range(PODS)]


def varint(n: int) -> bytes:
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def sized(field: int, body: bytes) -> bytes:
    return bytes([field << 3 | 2]) + varint(len(body)) + body


def samples_of(run: Run) -> bytes:
    """Protobuf's form of samples whose times in milliseconds take six bytes, as those from 1971 to 2109 do."""
    out = np.empty((len(run.values), 18), np.uint8)
    out[:, :3], out[:, 11] = (0x12, 16, 0x09), 0x10
    out[:, 3:11] = run.values.astype("<f8").view(np.uint8).reshape(-1, 8)
    out[:, 12:] = (1000 * run.seconds[:, None] >> 7 * np.arange(6)) & 127 | np.array([128] * 5 + [0])
    return out.tobytes()


def labels_of(labels: Labels) -> bytes:
    return b"".join(sized(1, sized(1, name.encode()) + sized(2, value.encode())) for name, value in sorted(labels.items()))


def remote_writes(series: Iterable[bytes]) -> Iterator[bytes]:
    """Puts TimeSeries messages into bodies of about a megabyte, each a Snappy block of one literal."""
    def body() -> bytes:
        return varint(len(message)) + b"\xfc" + struct.pack("<I", len(message) - 1) + message

    message = bytearray()
    for one in series:
        message += sized(1, one)
        if len(message) >= 1 << 20:
            yield body()
            message.clear()
    if message:
        yield body()
