from pathlib import Path

import pytest

HERE = Path(__file__).parent


@pytest.mark.cpu_build
def test_cases_on_the_stand_in_for_cuda(python, monkeypatch):
    """The stand-in must be loaded before PyTorch, so its cases share another interpreter."""
    stand_in = python(HERE.parents[2] / "test" / "cuda" / "build.py").strip()
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "0,1")
    python("-m", "pytest", "-q", "-p", "no:cacheprovider", HERE / "cuda_cases.py", path=[stand_in])
