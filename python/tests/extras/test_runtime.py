import os
import resource
import sys
import types
from pathlib import Path

import pytest
from weir import runtime


@pytest.mark.parametrize(("platform", "peak"), [("linux", 2), ("darwin", 2048)])
def test_memory_is_reported_in_bytes(platform, peak, monkeypatch):
    """getrusage reports memory in KiB on Linux, and in bytes on macOS."""
    Path("requests").write_text('{"verb": "stats"}\n')
    monkeypatch.setattr(sys, "platform", platform)
    monkeypatch.setattr(resource, "getrusage", lambda _: types.SimpleNamespace(ru_maxrss=peak))
    monkeypatch.setattr(runtime, "REQUESTS", os.open("requests", os.O_RDONLY))
    monkeypatch.setattr(runtime, "RESPONSES", os.open("responses", os.O_WRONLY | os.O_CREAT))
    runtime.serve(None)
    assert Path("responses").read_text() == '{"bytes": 2048}\n'
