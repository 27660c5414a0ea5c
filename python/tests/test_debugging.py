"""The debugger of a custom loop, on a handmade snapshot. test/e2e/breakpoint_test.go compares it with real jobs."""

import os
import struct
import subprocess
import sys
from pathlib import Path

import pytest
import weir

LOOP = """
import numpy, weir

kv = weir.kv()
kv.init("w", numpy.zeros(2, numpy.float32))
for step in kv.steps(10):
    divisor = kv.rank - 1
    print(1 / divisor)
"""


@pytest.mark.parametrize(
    ("commands", "exit_code", "expected"),
    [
        ("p step, kv.pull('w').tolist()\n", 0, "-> divisor = kv.rank - 1\n(Pdb) (6, [1.5, -2.0])"),
        ("continue\np divisor\n", 1, "-> print(1 / divisor)\n(Pdb) 0"),
    ],
)
def test_loop_stops_with_the_stored_values(tmp_path: Path, commands: str, exit_code: int, expected: str) -> None:
    pytest.importorskip("numpy")
    (tmp_path / "loop.py").write_text(LOOP)
    (tmp_path / "breakpoint.json").write_text('{"step": 7, "rank": 1}')
    (tmp_path / "snapshot").mkdir()
    (tmp_path / "snapshot" / "parameters").write_bytes(struct.pack("2f", 1.5, -2))
    environment = os.environ | {"WEIR_DEBUGGER": str(tmp_path), "WEIR_RANK": "1", "WEIR_WORLD_SIZE": "2", "WEIR_EDITION": "6"}
    environment["PYTHONPATH"] = str(Path(weir.__file__).parents[1])
    command = [sys.executable, str(tmp_path / "loop.py")]
    result = subprocess.run(command, env=environment, input=commands, capture_output=True, text=True, check=False)
    assert expected in result.stdout, result.stderr
    assert result.returncode == exit_code
    assert (tmp_path / "stopped").exists()
