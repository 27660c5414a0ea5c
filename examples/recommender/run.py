"""Run a recommender that learns from its own clicks, and test it against a frozen model. See README.md."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
USERS, ITEMS, GENRES, CANDIDATES, SHOWN = 600, 60, 6, 20, 3
KILL_INTERVAL = 20


def clicks(rng: random.Random, user: int, item: int, drift: float) -> bool:
    """Simulate a user, whose favorite genre changes to one of two new ones as drift goes from 0 to 1."""
    favorite = user % 2 if rng.random() >= drift else 2 + user % 2
    return rng.random() < (0.6 if item % GENRES == favorite else 0.03)


class Cluster:
    """A private development cluster with two nodes, and therefore two gateways."""

    def __init__(self, binary: str, directory: Path) -> None:
        self.binary = binary
        self.env = {k: v for k, v in os.environ.items() if k not in ("WEIR_ADDR", "WEIR_TOKEN")}
        self.env["WEIR_CONTEXT"] = str(directory / "context.json")
        command = [binary, "dev", "--dir", str(directory / "cluster"), "--port", "0", "--serve-port", "0", "--nodes", "2"]
        with (directory / "dev.log").open("w") as log:
            self.process = subprocess.Popen(command, env=self.env, stdout=log, stderr=log)
        while not (directory / "context.json").exists():
            if self.process.poll() is not None:
                sys.exit((directory / "dev.log").read_text())
            time.sleep(0.2)

    def weir(self, *args: str) -> str:
        result = subprocess.run([self.binary, *args], env=self.env, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            sys.exit(f"weir {' '.join(args)} failed:\n{result.stdout}{result.stderr}")
        return result.stdout

    def show(self, *args: str) -> Any:
        return json.loads(self.weir(*args, "-o", "json"))

    def kill_one(self, rng: random.Random) -> None:
        """Kill a random descendant of this cluster's supervisor."""
        table = subprocess.check_output(["ps", "-A", "-o", "pid=,ppid=,args="], text=True)
        rows = [line.split(None, 2) for line in table.splitlines()]
        family = [[str(self.process.pid), "", ""]]
        for parent in family:  # The list grows while it is read.
            family.extend(row for row in rows if row[1] == parent[0])
        pid, _, command = rng.choice(family[1:])
        print("killing", " ".join(command.split()[1:2]), flush=True)
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(pid), signal.SIGKILL)


class Shop(threading.Thread):
    """Sends the visits of simulated users to the gateways, and reports their clicks."""

    def __init__(self, gateways: list[str]) -> None:
        super().__init__(daemon=True)
        self.gateways, self.rng, self.stopped = gateways, random.Random(2), threading.Event()
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        self.visits = self.failures = 0

    def post(self, path: str, body: Any) -> tuple[Any, str]:
        """Return the response and its prediction token. Only connection errors are retried."""
        for _ in range(100):
            url = f"http://{self.rng.choice(self.gateways)}{path}"
            request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
            try:
                with self.opener.open(request, timeout=30) as response:
                    return json.load(response), response.headers.get("Weir-Prediction", "")
            except urllib.error.HTTPError as error:
                raise RuntimeError(f"{path}: {error.code} {error.read().decode()}") from error
            except OSError:
                time.sleep(0.1)
        raise RuntimeError("no gateway is reachable")

    def visit(self, drift: float) -> None:
        user, items = self.rng.randrange(USERS), self.rng.sample(range(ITEMS), CANDIDATES)
        request_id = f"visit-{self.visits}"
        inputs = [
            {"name": "user", "datatype": "BYTES", "shape": [1], "data": [f"u{user}"]},
            {"name": "item", "datatype": "BYTES", "shape": [len(items)], "data": [f"i{item}" for item in items]},
        ]
        body = {"id": request_id, "inputs": inputs, "parameters": {"top": SHOWN}}
        response, token = self.post("/v2/models/ranker/infer", body)
        names = next(output["data"] for output in response["outputs"] if output["name"] == "name")
        clicked = [i for i, name in enumerate(names) if clicks(self.rng, user, int(name[1:]), drift)]
        feedback = [{"id": request_id, "record": i, "values": {"click": 1}} for i in clicked]
        if token and clicked:
            feedback.append({"prediction": token, "values": {"clicks": len(clicked)}})
        if feedback:
            self.post("/v2/models/ranker/feedback", feedback)

    def run(self) -> None:
        start = time.monotonic()
        while not self.stopped.wait(0.01):
            self.visits += 1
            try:
                self.visit(min(1, (time.monotonic() - start) / 20))
            except RuntimeError as error:
                self.failures += 1
                print("request failed:", error, flush=True)


def demonstrate(cluster: Cluster, directory: Path, kill: bool, timeout: float) -> bool:
    rng = random.Random(1)
    pairs = [(rng.randrange(USERS), rng.randrange(ITEMS)) for _ in range(30_000)]
    past = directory / "impressions.csv"
    past.write_text("user,item,click\n" + "".join(f"u{u},i{i},{clicks(rng, u, i, 0):d}\n" for u, i in pairs))
    print("training the frozen model", flush=True)
    cluster.weir("submit", str(HERE / "first.yaml"), "-p", f"impressions={past}", "--watch")
    cluster.weir("deploy", "ranker@1", "--replicas", "2", "--log", "1", "--labels", "{click: {window: 2s, otherwise: 0}}")
    shop = Shop(cluster.show("deployment", "show", "ranker")["deployment"]["addresses"])
    shop.start()
    cluster.weir("submit", str(HERE / "online.yaml"))
    test = "--test={metric: clicks, window: 20s}"
    cluster.weir("deploy", "--follow-run", "last", "--name", "ranker", test, "--by", "user", "--no-wait")

    outcome, deadline = "", time.monotonic() + timeout
    while outcome != "better" and time.monotonic() < deadline:
        time.sleep(KILL_INTERVAL)
        status = cluster.show("deployment", "show", "ranker")
        outcome = ((status.get("trial") or {}).get("comparison") or {}).get("outcome", "")
        labeled = (status.get("labels") or {}).get("records", 0)
        print(f"{shop.visits} visits, {labeled} labeled records. {status['summary']}", flush=True)
        if kill:
            cluster.kill_one(rng)
    shop.stopped.set()
    shop.join()
    print(cluster.weir("deployment", "show", "ranker"))
    print(f"{shop.failures} of {shop.visits} visits failed; the online model is: {outcome or 'untested'}", flush=True)
    cluster.weir("run", "end", "last")
    cluster.weir("run", "watch", "last")
    print(cluster.weir("run", "reproduce", "last"))  # It fails if the digests differ.
    return outcome == "better" and shop.failures == 0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--weir", default="weir", help="the weir binary")
    parser.add_argument("--kill", action="store_true", help="kill a random process of the cluster every 20 s")
    parser.add_argument("--timeout", type=float, default=400, help="seconds to wait for the A/B test")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="weir-") as name:
        cluster = Cluster(args.weir, Path(name))
        try:
            succeeded = demonstrate(cluster, Path(name), args.kill, args.timeout)
        finally:
            cluster.process.terminate()
            cluster.process.wait()
    sys.exit(0 if succeeded else 1)


if __name__ == "__main__":
    main()
