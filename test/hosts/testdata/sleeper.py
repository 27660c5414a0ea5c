import json
import mmap
import os
import signal
import time
from array import array

delay = [0.01]
signal.signal(signal.SIGUSR1, lambda *_: delay.append(0.05))
memory, responses = memoryview(mmap.mmap(5, 0)).cast("f"), os.fdopen(4, "w", buffering=1)


def at(region):
    return memory[region["offset"] // 4 :][: region["bytes"] // 4]


for line in os.fdopen(3):
    r, response = json.loads(line), {"error": "unknown verb"}
    if r["verb"] == "describe":
        memory[0], response = 0, {"tensors": [{"name": "bias", "shape": [1]}], "numerics": "sleeper", "repeatable": True}
    elif r["verb"] == "gradient":
        time.sleep(delay[-1])
        errors = [at(r["parameters"])[0] - x for x in at(r["inputs"][0])]
        at(r["result"])[0], response = sum(errors), {"loss": sum(e * e for e in errors)}
    elif r["verb"] == "outputs":
        at(r["result"])[:], response = array("f", [0] * len(at(r["result"]))), {}
    print(json.dumps(response), file=responses)
