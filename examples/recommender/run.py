"""Run a recommender that learns from its own clicks, and test it against a frozen model. See README.md."""

from __future__ import annotations

import argparse
import contextlib
import http.client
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
from collections.abc import Callable
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
USERS, ITEMS, GENRES = 2000, 80, 4
CANDIDATES, SHOWN = 20, 3
DRIFT_VISITS = 300  # The number of visits over which tastes change.
LABEL_WINDOW, KILL_INTERVAL = 2, 20  # In seconds. Real label windows last minutes or hours.


def clicks(rng: random.Random, user: int, item: int, drift: float) -> bool:
    """Simulate a user, who is loyal to a genre. As drift goes from 0 to 1, its fans turn to another style."""
    if item % GENRES != user % GENRES:
        return rng.random() < 0.01
    rates = (0.02, 0.7, 0.15, 0.15) if rng.random() < drift else (0.7, 0.15, 0.15, 0.15)  # by style
    return rng.random() < rates[(item // GENRES + user % GENRES) % len(rates)]


def write_history(directory: Path) -> None:
    """Write the impressions and clicks from before the drift. Users mostly browsed their own genre."""
    rng = random.Random(1)
    with (directory / "impressions.csv").open("w") as shown, (directory / "clicks.csv").open("w") as clicked:
        shown.write("user,item,click\n")
        clicked.write("user,item\n")
        for _ in range(25 * USERS):
            user, item = rng.randrange(USERS), rng.randrange(ITEMS)
            if rng.random() < 0.7:
                item += user % GENRES - item % GENRES
            click = clicks(rng, user, item, 0)
            shown.write(f"u{user},i{item},{click:d}\n")
            if click:
                clicked.write(f"u{user},i{item}\n")


class Cluster:
    """A private development cluster with two nodes, and therefore two gateways."""

    def __init__(self, binary: str, directory: Path) -> None:
        self.binary, self.log, self.context = binary, directory / "dev.log", directory / "context.json"
        self.env = {k: v for k, v in os.environ.items() if k not in ("WEIR_ADDR", "WEIR_TOKEN")}
        self.env["WEIR_CONTEXT"] = str(self.context)
        flags = ["--dir", str(directory / "cluster"), "--port", "0", "--serve-port", "0", "--nodes", "2"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([binary, "dev", *flags], env=self.env, stdout=log, stderr=log)

    def wait_until_ready(self) -> None:
        while not self.context.exists() or self.call("run", "ls").returncode != 0:
            if self.process.poll() is not None:
                sys.exit(self.log.read_text())
            time.sleep(0.2)

    def call(self, *args: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.binary, *args], env=self.env, capture_output=True, text=True, check=False)

    def weir(self, *args: str) -> str:
        result = self.call(*args)
        if result.returncode != 0:
            sys.exit(f"weir {' '.join(args)} failed:\n{result.stdout}{result.stderr}")
        return result.stdout

    def show(self, *args: str) -> Any:
        return json.loads(self.weir(*args, "-o", "json"))

    def kill_processes(self, stopped: threading.Event) -> None:
        """Kill random descendants of this cluster's supervisor: coordinators, agents and their tasks."""
        while not stopped.wait(KILL_INTERVAL):
            table = subprocess.check_output(["ps", "-A", "-o", "pid=,ppid=,args="], text=True)
            rows = [line.split(None, 2) for line in table.splitlines()]
            family = [[str(self.process.pid), "", ""]]
            for parent in family:  # The list grows while it is read.
                family.extend(row for row in rows if row[1] == parent[0])
            pid, _, command = random.choice(family[1:])
            print("killing", *command.split()[1:2], pid, flush=True)
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)


def strings(name: str, values: list[str]) -> dict[str, Any]:
    return {"name": name, "datatype": "BYTES", "shape": [len(values)], "data": values}


class Shop:
    """Sends the visits of simulated users to the gateways, and reports their clicks."""

    def __init__(self, gateways: list[str]) -> None:
        self.gateways, self.rng, self.stopped = gateways, random.Random(2), threading.Event()
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        self.lock, self.visits, self.failures = threading.Lock(), 0, 0  # The lock guards the two counts.
        self.threads = [threading.Thread(target=self.run, daemon=True) for _ in range(4)]

    def post(self, path: str, body: Any) -> tuple[Any, str]:
        """Return the response and its prediction token. Only connection errors are retried."""
        for _ in range(100):
            url = f"http://{random.choice(self.gateways)}{path}"
            request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
            try:
                with self.opener.open(request, timeout=30) as response:
                    return json.load(response), response.headers.get("Weir-Prediction", "")
            except urllib.error.HTTPError as error:
                raise RuntimeError(f"{path}: {error.code} {error.read().decode()}") from error
            except (OSError, http.client.IncompleteRead):
                time.sleep(0.1)
        raise RuntimeError("no gateway is reachable")

    def top(self, model: str, count: int, request_id: str, *inputs: dict[str, Any]) -> tuple[list[str], str]:
        body = {"id": request_id, "inputs": inputs, "parameters": {"top": count}}
        response, token = self.post(f"/v2/models/{model}/infer", body)
        return next(output["data"] for output in response["outputs"] if output["name"] == "name"), token

    def recommend(self, request_id: str, user: int) -> tuple[list[str], str]:
        """Retrieve candidates from the catalog, and return the best of them according to the ranker."""
        query = strings("user", [f"u{user}"])
        candidates, _ = self.top("retriever", CANDIDATES, request_id, query)
        return self.top("ranker", SHOWN, request_id, query, strings("item", candidates))

    def report(self, *feedback: dict[str, Any]) -> None:
        if feedback:
            self.post("/v2/models/ranker/feedback", feedback)

    def visit(self) -> None:
        with self.lock:
            self.visits += 1
            request_id, user = f"visit-{self.visits}", self.rng.randrange(USERS)
            drift = min(1, self.visits / DRIFT_VISITS)
        names, token = self.recommend(request_id, user)
        clicked = [i for i, name in enumerate(names) if clicks(self.rng, user, int(name[1:]), drift)]
        labels = [{"id": request_id, "record": i, "values": {"click": 1}} for i in clicked]
        outcome = [{"prediction": token, "values": {"clicks": len(clicked)}}] if token else []  # for the A/B test
        self.report(*labels, *outcome)

    def misbehave(self) -> None:
        """Send feedback that is malformed, late, and not one of the classes. The last breaks a segment."""
        self.recommend("faulty", 0)
        self.report(
            {"id": "faulty", "record": SHOWN, "values": {"click": 1}},
            {"id": "visit-1", "record": 0, "values": {"click": 1}},
            {"id": "faulty", "record": 0, "values": {"click": 7}},
        )

    def run(self) -> None:
        while not self.stopped.wait(0.04):
            try:
                self.visit()
            except RuntimeError as error:
                with self.lock:
                    self.failures += 1
                print("request failed:", error, flush=True)

    def open(self) -> None:
        for thread in self.threads:
            thread.start()

    def close(self) -> None:
        self.stopped.set()
        for thread in self.threads:
            thread.join()


def await_status(cluster: Cluster, goal: str, is_reached: Callable[[Any], bool]) -> Any:
    """Poll the ranker's status until it meets a condition, and return it."""
    print("waiting for", goal, flush=True)
    deadline = time.monotonic() + 300
    while not is_reached(status := cluster.show("deployment", "show", "ranker")):
        if time.monotonic() > deadline:
            sys.exit(f"gave up waiting for {goal}:\n{cluster.weir('deployment', 'show', 'ranker')}")
        time.sleep(2)
    return status


def count(status: Any, name: str) -> int:
    return int((status.get("labels") or {}).get(name, 0))


def verdict(status: Any) -> str:
    return str(((status.get("trial") or {}).get("comparison") or {}).get("outcome", "not yet"))


def demonstrate(cluster: Cluster, directory: Path, start_faults: Callable[[], None]) -> dict[str, bool]:
    """Run the loop, and return which of its claims hold."""
    print("training the retriever and the frozen ranker", flush=True)
    write_history(directory)
    files = [f"--param={name}={directory / name}.csv" for name in ("impressions", "clicks")]
    cluster.weir("submit", str(HERE / "first.yaml"), *files, "--watch")
    labels = f"{{click: {{window: {LABEL_WINDOW}s, otherwise: 0}}}}"
    cluster.weir("deploy", "retriever@1", "--replicas", "2")
    cluster.weir("deploy", "ranker@1", "--replicas", "2", "--log", "1", "--labels", labels)
    shop = Shop(cluster.show("deployment", "show", "ranker")["deployment"]["addresses"])
    shop.open()
    start_faults()

    cluster.weir("submit", str(HERE / "online.yaml"))
    await_status(cluster, "labeled records", lambda status: count(status, "records") >= 3000)
    shop.misbehave()
    test = "--test={metric: clicks, window: 5s}"
    cluster.weir("deploy", "--follow-run", "last", "--name", "ranker", test, "--by", "user")
    outcome = verdict(await_status(cluster, "the A/B test", lambda status: verdict(status) != "not yet"))
    shop.close()

    # Each request is either labeled or counted as left out. A retry that is served twice counts as repeated.
    expected = SHOWN * (shop.visits + 1 - shop.failures)
    status = await_status(cluster, "the last windows", lambda status: count(status, "records") >= expected)
    print(cluster.weir("deployment", "show", "ranker"))
    cluster.weir("run", "end", "last", "--watch")
    segments = cluster.show("run", "segments", "last")["segments"]
    broken = [segment for segment in segments if segment.get("problem")]
    for segment in broken:
        print(f"segment {segment['number']} of {len(segments)} is broken: {segment['problem']}")
    print("replaying the segments", flush=True)
    replay = cluster.call("run", "reproduce", "last")
    print(replay.stdout, replay.stderr, sep="")
    return {
        "the online model wins the A/B test": outcome == "better",
        f"none of {shop.visits} visits failed": shop.failures == 0,
        "each shown item became one labeled record": count(status, "records") == expected,
        "malformed and late feedback is counted": count(status, "malformed") > 0 and count(status, "late") > 0,
        "each labeled file became one segment": len(segments) == count(status, "files"),
        "training continued after a broken segment": len(broken) == 1 and broken[0] != segments[-1],
        "the replay has the same digest": replay.returncode == 0,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--weir", default="weir", help="the weir binary")
    parser.add_argument("--kill", action="store_true", help="kill a random process of the cluster every 20 s")
    parser.add_argument("--dir", type=Path, help="keep the cluster's state and logs in this new directory")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="weir-") as temporary:
        directory = (args.dir or Path(temporary)).resolve()
        directory.mkdir(exist_ok=args.dir is None)
        cluster, finished = Cluster(args.weir, directory), threading.Event()
        killer = threading.Thread(target=cluster.kill_processes, args=[finished])
        try:
            cluster.wait_until_ready()
            claims = demonstrate(cluster, directory, killer.start if args.kill else lambda: None)
        finally:
            finished.set()
            cluster.process.terminate()
            cluster.process.wait()
    for claim, holds in claims.items():
        print("ok    " if holds else "FAILED", claim)
    sys.exit(0 if all(claims.values()) else 1)


if __name__ == "__main__":
    main()
