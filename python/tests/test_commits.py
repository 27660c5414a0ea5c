import os

import pytest
import weir


def test_commit_outside_a_step():
    checkpoint = weir.checkpoint("saved")
    assert checkpoint.last_commit() is None
    checkpoint.commit(0)
    assert weir.checkpoint("saved").last_commit() == 0


def test_commit_needs_a_shared_directory():
    os.environ.update(WEIR_RUN_ID="r", WEIR_CHECKPOINTS="step")
    with pytest.raises(RuntimeError, match="checkpoints: shared"):
        weir.checkpoint().commit(1)


def test_commit_without_an_agent():
    os.environ.update(WEIR_RUN_ID="r", WEIR_CHECKPOINTS="step")
    os.environ.update(WEIR_COMMITS="", WEIR_COMMITTED_STEP="40")  # as in weir run debug
    checkpoint = weir.checkpoint()
    assert checkpoint.last_commit() == 40
    (checkpoint.folder / "best").touch()
    for step in range(3):
        checkpoint.save(step)
    checkpoint.commit(50)
    assert (checkpoint.last_commit(), checkpoint.load()) == (50, 2)
    assert sorted(path.name for path in checkpoint.folder.glob("[!.]*")) == ["000000000003.safetensors", "best"]


def test_commit_does_not_import_torch(python):
    python("-c", "import sys, weir; weir.checkpoint('saved').commit(0); assert weir.callbacks.__all__ and 'torch' not in sys.modules")
