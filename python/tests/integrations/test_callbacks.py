from pathlib import Path

import pytest


@pytest.mark.parametrize("framework", ["accelerate", "lightning", "trainer"])
def test_training_resumes_exactly_or_gets_a_note(framework, python, monkeypatch):
    """Each framework has global state and handles signals, so it gets its own process."""
    monkeypatch.setenv("OMP_NUM_THREADS", "1")
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "")
    python("-W", "ignore", Path(__file__).with_name(f"resume_{framework}.py"))


def test_unchanged_scripts_are_reproducible(python, monkeypatch):
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    python("-W", "ignore", "-m", "restarts", Path(__file__).with_name("frameworks.py"))


@pytest.mark.long
def test_changed_settings_of_a_fork_are_applied_or_refused(python, monkeypatch):
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    python("-W", "ignore", "-m", "revisions")


@pytest.mark.long
def test_drivers_restore_all_but_the_reviewed_attributes(python, monkeypatch):
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    python("-W", "ignore", Path(__file__).with_name("framework_state.py"))
