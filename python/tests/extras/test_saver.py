"""The saver and the audit on objects in one process, without a loop."""

import collections
import dataclasses
import json
import os
import random
import re
import sys
from pathlib import Path

import numpy as np
import pytest
import torch
from weir.reproducible import agent, audit, liveness, renames, scopes
from weir.reproducible.audit.record import Audit
from weir.reproducible.ranks import Ranks
from weir.reproducible.saver.state import Sources, State
from weir.reproducible.storage.common import FORMAT, Header
from weir.reproducible.storage.packed import PackedStorage

NO_SOURCES = Sources(set(), set())


@pytest.fixture(autouse=True)
def plan(isolation, tmp_path):
    (tmp_path / "plan.json").write_text(json.dumps({"directory": str(tmp_path), "secrets": ["HUB"]}))
    os.environ[agent.VARIABLE] = str(tmp_path)
    agent.plan.cache_clear()
    yield agent.plan()
    agent.plan.cache_clear()


class Start:
    def __init__(self, **variables):
        self.variables = variables
        roots = {"__main__": scopes.Scope(variables)}
        self.state, self.audit = State(lambda: roots), Audit(lambda: roots, [])

    def restore_from(self, earlier):
        """Return what is lost."""
        store, header = PackedStorage(Path("checkpoints"), Ranks(), []), Header(FORMAT, 1, 1, 0)
        store.save(header, lambda: (earlier.state.capture(NO_SOURCES, ()), earlier.audit.record((), has_files=False)))
        saved, record = store.read(header)
        self.state.restore(saved, NO_SOURCES, lambda value: value)
        return self.audit.examine(record, (), {}).lost


class Thing:
    def __init__(self, **attributes):
        vars(self).update(attributes)


@dataclasses.dataclass(slots=True, eq=False)
class Pair:
    a: object = 0.0
    b: object = 0.0


MAKERS = [
    *(list, dict, collections.OrderedDict, Thing, Pair),
    lambda: collections.defaultdict(list),
    lambda: collections.deque(maxlen=3),
    lambda: ([], {}),
    lambda: torch.zeros(4),
    lambda: np.zeros(4),
    lambda: random.Random(1),
]


def members(value):
    if isinstance(value, dict):
        return list(value.items())
    if isinstance(value, (list, tuple, collections.deque)):
        return list(enumerate(value))
    return [(name, getattr(value, name)) for name in "ab" if hasattr(value, name)]


def reachable(variables):
    found = [value for _, value in sorted(variables.items())]
    seen = set(map(id, found))
    for value in found:
        for _, member in members(value):
            if not isinstance(member, float) and id(member) not in seen:
                seen.add(id(member))
                found.append(member)
    return [value for value in found if not isinstance(value, float)]


def mutate(variables, seed, count):
    """Apply random assignments, which create aliases, views and cycles."""
    draw = random.Random(seed)
    for _ in range(count):
        existing = reachable(variables) or [[]]
        target, name = draw.choice(existing), draw.choice("ab")
        value = draw.choice([draw.random(), draw.choice(existing), draw.choice(MAKERS)(), draw.choice(MAKERS)()])
        if draw.random() < 0.15:
            variables[draw.choice("uvwxyz")] = value
        elif isinstance(target, (torch.Tensor, np.ndarray)):
            target[-1] += 1
            variables[f"viewed {len(variables)}"], variables["view"] = target, target[-2:]
        elif isinstance(target, random.Random):
            target.random()
        elif isinstance(target, (dict, list, collections.deque)) and draw.random() < 0.2:
            target.clear()
        elif isinstance(target, dict):
            target[name] = value
        elif isinstance(target, (list, collections.deque)):
            target.append(value)
        elif not isinstance(target, tuple):
            setattr(target, name, value)
    return variables


def describe(variables):
    """Return equal values for isomorphic graphs."""
    objects = reachable(variables)
    numbers = {id(value): number for number, value in enumerate(objects)}
    rows = []
    for value in dict(sorted(variables.items())), *objects:
        content = value.tolist() if hasattr(value, "tolist") else hash(value.getstate()) if hasattr(value, "getstate") else None
        rows.append((type(value), content, [(key, numbers.get(id(member), member)) for key, member in members(value)]))
    return rows


@pytest.mark.parametrize("seed", range(200))
def test_restored_objects_continue_like_the_saved_ones(seed):
    first, second, third, unrestored = (Start(**mutate({}, seed, 60)) for _ in range(4))
    for number, (earlier, later) in enumerate([(first, second), (second, third)]):
        mutate(earlier.variables, f"{seed} {number}", 30)
        assert later.restore_from(earlier) == []
        assert describe(later.variables) == describe(earlier.variables)
    assert unrestored.audit.examine(third.audit.record((), has_files=False), (), {}).lost
    assert describe(mutate(third.variables, -seed, 30)) == describe(mutate(second.variables, -seed, 30))


def test_object_is_restored_whole_or_not_at_all():
    first, second = (Start(reader=Thing(shard=0, seen=[], lines=None), step=0) for _ in range(2))
    vars(first.variables["reader"]).update(shard=3, lines=(line for line in "ab"))
    first.variables["reader"].seen.append(2)
    first.variables["step"] = 7
    assert second.restore_from(first) == ["reader.shard", "reader.seen", "reader.lines"]
    assert vars(second.variables["reader"]) == {"shard": 0, "seen": [], "lines": None}
    assert second.variables["step"] == 7


def test_cautious_restore_leaves_objects_alone(plan):
    first, second = (Start(log=Thing(sink=None), step=0) for _ in range(2))
    first.variables["log"].sink = first.variables["step"] = 7
    plan["cautious"] = True
    assert second.restore_from(first) == ["log.sink"]


def test_record_of_a_long_list_is_not_taken_for_a_new_object():
    first, second = (Start(records=[{"id": i} for i in range(3000)]) for _ in range(2))
    first.variables["current"], second.variables["current"] = first.variables["records"][9], second.variables["records"][0]
    assert second.restore_from(first) == []
    assert (second.variables["current"], second.variables["records"][0]) == ({"id": 9}, {"id": 0})


def test_state_that_is_indexed_by_id_follows_its_objects():
    first, second = (Start(weight=torch.zeros(2), averages={}) for _ in range(2))
    first.variables["averages"][id(first.variables["weight"])] = 0.5
    assert second.restore_from(first) == []
    assert second.variables["averages"] == {id(second.variables["weight"]): 0.5}


def test_credentials_and_descriptors_are_named_and_not_stored():
    os.environ["HUB"] = "s3cr3t-of-the-step"
    first, second = (Start(client=Thing(), headers={}, urls=[], log=Thing(), eos_token="") for _ in range(2))
    first.variables["client"].api_key = first.variables["headers"]["Authorization"] = "s3cr3t-refreshed"
    first.variables["urls"].append("https://me:s3cr3t-of-the-step@example.com")
    first.variables["log"].fd = 2
    first.variables["eos_token"] = "<|endoftext|>"
    assert set(second.restore_from(first)) == {"client.api_key", "headers", "urls", "log.fd"}
    assert b"s3cr3t" not in Path("checkpoints/.weir/ranks/0/index").read_bytes()


def test_walks_run_no_code_of_the_script_and_consume_no_iterator():
    calls = []

    class Proxy(dict):
        def __getattribute__(self, name):
            calls.append(name)
            raise AttributeError(name)

        __len__ = __iter__ = __repr__ = __eq__ = __bool__ = lambda *_: calls.append("method")

    first, second = (Start(proxy=Proxy(a=[]), numbers=iter([1, 2]), stream=(i for i in [1, 2])) for _ in range(2))
    assert second.restore_from(first) == []
    assert list(first.variables["numbers"]) == list(first.variables["stream"]) == [1, 2]
    assert calls == []


def test_audit_does_not_import_the_saver():
    for path in Path(audit.__file__).parent.glob("*.py"):
        assert not re.search(r"^(from|import) weir.*\b(saver|parts|outputs|renames)\b", path.read_text(), re.M), path


def test_variable_is_dead_unless_some_path_reads_it():
    def dead():
        frame = sys._getframe(1)
        return {name for name in ("total", "batch", "last", "rescue") if liveness.is_dead(frame, name)}

    def loop():
        total = batch = last = rescue = 0
        for step in range(2):
            found = dead()
            try:
                batch, last = step, step if step else last
                total += batch
            except ValueError:
                print(rescue)
        return found

    assert loop() == {"batch"}


def test_generator_that_has_not_started_has_live_arguments():
    def batches(records, unused):
        yield from records

    generator = batches([1], None)
    assert [liveness.is_dead(generator.gi_frame, name) for name in ("records", "unused")] == [False, True]


def test_reading_variables_leaves_the_result_of_locals_alone():
    def main(rate):
        settings = locals()
        model = object()
        assert scopes.Locals(sys._getframe()).read()["model"] is model
        return settings

    assert main(0.1) == {"rate": 0.1}


def test_names_with_the_time_are_matched():
    outputs = ["runs/Jan02_0830/last.pt", "model-083012.pt", "epoch-1000.pt"]
    saved = renames.collect(outputs, ["runs", "runs/old", "runs/Jan02_0830"], {1: "083012", 2: "epoch-1000"})
    found = renames.match(saved, outputs, ["runs", "runs/old", "runs/Feb01_0945"], {1: "094501", 2: "epoch-1000"})
    assert found == {"Jan02_0830": "Feb01_0945", "model-083012.pt": "model-094501.pt"}
