import numpy as np
import weir
import weir._task.gang


class GangWithPeer(weir._task.gang.LocalGang):
    """Simulates a second replica that pushes 5 for the first key only."""

    def step(self, records, loss):
        self.gradient += np.array([5, -0.0, -0.0], np.float32)
        super().step(records, loss)


def test_only_pushed_keys_are_replaced(monkeypatch):
    """Without an optimizer, the sum of all replicas' pushes replaces a value."""
    monkeypatch.setattr(weir._task.gang, "_gang", GangWithPeer())
    store = weir.kv()
    store.init(["a", "b", "c"], [np.ones(1), np.ones(1), np.ones(1)])
    for _ in store.steps(2):
        store.push("c", np.array([-0.0]))
    found = [float(value[0]) for value in store.pull(["a", "b", "c"])]
    assert found == [5, 1, 0], found
