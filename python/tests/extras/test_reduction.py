from pathlib import Path


def test_ordered_sums_in_rank_order(python, tmp_path, monkeypatch):
    """The check forks its ranks, so it needs a process in which PyTorch has started no threads."""
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", "lo")
    python(Path(__file__).with_name("ordered.py"), tmp_path / "store")
