"""Compare a deployment with a pipeline behind FastAPI: throughput.py MODEL_DIRECTORY PREDICT_URL."""

import http.client
import itertools
import json
import multiprocessing
import random
import socket
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

CLIENTS, SECONDS, RUNS = 16, 5, 3
WORDS = ["the", "parcel", "invoice", "was", "not", "broken", "late", "refund", "please", "kettle", "charged", "twice"]
draw = random.Random(1)
TEXTS = [" ".join(draw.choices(WORDS, k=draw.randint(5, 40))) for _ in range(200)]


def serve(listener, ready):
    """Run one worker with one thread, like a replica of the deployment."""
    import fastapi
    import transformers
    import uvicorn

    classify, app, lock = transformers.pipeline("text-classification", sys.argv[1], top_k=None), fastapi.FastAPI(), threading.Lock()

    @app.post("/")
    def predict(record: dict):
        with lock:
            return {"results": [{"probabilities": {r["label"]: r["score"] for r in classify([record["text"]], truncation=True)[0]}}]}

    ready.wait()
    uvicorn.Server(uvicorn.Config(app, log_level="error")).run([listener])


def measure(url, results):
    address, start = urlsplit(url), time.monotonic()

    def client(number):
        connection = http.client.HTTPConnection(address.netloc)
        for count, text in enumerate(itertools.cycle(TEXTS[number::CLIENTS])):
            if time.monotonic() - start > SECONDS:
                return count
            connection.request("POST", address.path, json.dumps({"text": text}).encode(), {"Content-Type": "application/json"})
            response = connection.getresponse()
            assert response.status == 200, f"{url}: status {response.status}: {response.read().decode()}"
            results[text] = json.load(response)["results"][0]["probabilities"]
        raise AssertionError("the client has no texts")

    with ThreadPoolExecutor(CLIENTS) as pool:
        return sum(pool.map(client, range(CLIENTS))) / (time.monotonic() - start)


if __name__ == "__main__":
    multiprocessing.set_start_method("fork")
    listener, ready = socket.create_server(("127.0.0.1", 0)), multiprocessing.Barrier(3)
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for _ in range(2):
        multiprocessing.Process(target=serve, args=(listener, ready), daemon=True).start()
    ready.wait(300)
    own, peer = {}, {}
    rates = [(measure(sys.argv[2], own), measure(f"http://127.0.0.1:{listener.getsockname()[1]}/", peer)) for _ in range(RUNS)]
    difference = max(abs(own[text][label] - score) for text in own.keys() & peer.keys() for label, score in peer[text].items())
    assert difference < 1e-5, difference
    medians = map(statistics.median, zip(*rates, strict=True))
    print("requests/s: Weir {:.0f}, FastAPI {:.0f}; largest difference {:.1g}".format(*medians, difference))
