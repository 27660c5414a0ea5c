"""Measures the audit and the saver beside a million records and a model of 100 million parameters with Adam's state."""

import resource
import statistics
import time

import torch
from weir.reproducible import scopes
from weir.reproducible.audit.record import Audit
from weir.reproducible.saver.state import Sources, State

records = [{"id": i, "text": f"record {i}", "label": i % 2} for i in range(1_000_000)]
model = torch.nn.Sequential(*(torch.nn.TransformerEncoderLayer(768, 12, 3072) for _ in range(15)))
optimizer = torch.optim.AdamW(model.parameters(), fused=True)


def roots():
    return {"__main__": scopes.Scope(globals())}


def median_seconds(function):
    seconds = []
    for _ in range(5):
        start = time.perf_counter()
        function()
        seconds.append(time.perf_counter() - start)
    return statistics.median(seconds)


def peak_memory():
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


model(torch.randn(2, 1, 768)).sum().backward()
optimizer.step()
job_memory = peak_memory()
audit = Audit(roots, [])
walk = median_seconds(lambda: audit.record((), has_files=True))
audit_memory = peak_memory() / job_memory
state = State(roots)
search = median_seconds(lambda: state.capture(Sources(set(), set()), [id(optimizer)]))
print(f"measured: audit {walk:.2f} s, memory {audit_memory:.3f}; saver {search:.2f} s, memory {peak_memory() / job_memory:.3f}")
