from pathlib import Path

import pytest
import torch
import weir
from weir.reproducible import failures, fingerprint
from weir.reproducible.interval import Interval


def test_plain_loops_resume_exactly_or_get_a_warning(python):
    python("-m", "restarts", Path(__file__).with_name("habits.py"))


def test_checkpoint_of_release_1_1_resumes_and_is_replaced(python):
    python(Path(__file__).with_name("format1.py"))


@pytest.mark.long
def test_audit_names_what_each_rule_of_the_saver_restores(python):
    python(Path(__file__).with_name("without_rules.py"))


@pytest.mark.parametrize("depth", [pytest.param("0", id="hooks"), pytest.param("1", id="callees", marks=pytest.mark.long)])
def test_error_in_weirs_code_never_fails_a_script(python, depth):
    python(Path(__file__).with_name("broken_hooks.py"), Path(__file__).with_name("hooked_loop.py"), depth)


def test_error_on_one_rank_holds_up_no_other(python):
    python(Path(__file__).with_name("broken_rank.py"))


def test_script_that_is_not_saved_gets_one_warning(python):
    python(Path(__file__).with_name("unsaved.py"))


@pytest.mark.parametrize(
    ("error", "is_transient"),
    [
        (KeyError("memory"), False),
        (RuntimeError("mat1 and mat2 shapes cannot be multiplied"), False),
        (FileNotFoundError("data.csv"), True),
        (MemoryError(), True),
        (torch.cuda.OutOfMemoryError(), True),
        (RuntimeError("CUDA error: an illegal instruction was encountered"), True),
        (RuntimeError("[gloo/transport/tcp/pair.cc:547] Connection closed by peer"), True),
        (RuntimeError("DataLoader worker (pid 12) is killed by signal: Killed."), True),
    ],
)
def test_errors_that_a_restart_may_avoid(error, is_transient):
    wrapper = ValueError("no batch")
    wrapper.__cause__ = error
    assert failures.is_transient(error) == failures.is_transient(wrapper) == is_transient


@pytest.mark.parametrize("arguments", [["script.py"], ["-m", "script"]], ids=["file", "module"])
@pytest.mark.parametrize(
    ("last_line", "expected"),
    [
        ("1 / 0", "ZeroDivisionError"),
        ("code.InteractiveInterpreter().runsource('1 / 0')", "NoneType"),
        ("sys.exit(0)", "NoneType"),
    ],
)
def test_only_an_uncaught_exception_counts_as_the_end_of_a_script(python, arguments, last_line, expected):
    Path("script.py").write_text(f"""
import atexit, code, sys
from weir.reproducible import failures
atexit.register(lambda: print("ended by", type(failures.uncaught_exception()).__name__))
{last_line}
""")
    assert f"ended by {expected}" in python(*arguments, fails=expected != "NoneType")


def test_missing_private_name_declines_the_feature(python):
    script = """
import pathlib, restarts, weir
from weir.reproducible import libraries, startup
restarts.prepare(pathlib.Path.cwd())
libraries.TORCH += ("torch.optim:Optimizer._removed",)
startup.install()
import torch
assert list(weir.checkpoint().steps(2)) == [0, 1]
"""
    python("-c", script)
    assert "lacks torch.optim.Optimizer._removed" in Path("warnings").read_text()


def test_loop_that_updates_by_hand_is_warned_of_early(python):
    script = """
import os, pathlib, restarts, weir
from weir.reproducible import startup
restarts.prepare(pathlib.Path.cwd())
os.environ.update(WEIR_CHECKPOINTS="checkpoints", WEIR_COMMITS="")
startup.install()
import torch
for step in weir.checkpoint().steps(2):
    assert os.path.exists("warnings") == (step == 1)
    torch.ones(1, requires_grad=True).backward()
"""
    python("-c", script)
    assert "has not stepped an optimizer" in Path("warnings").read_text()


def test_loops_are_plain_without_the_setting():
    checkpoint = weir.checkpoint()
    assert list(checkpoint.epochs(1, 3)) == list(checkpoint.steps(1, 3)) == [1, 2]
    assert list(checkpoint.batches("ab")) == [(0, "a"), (1, "b")]
    assert len(checkpoint.batches("ab")) == 2
    assert not list(checkpoint.folder.iterdir())


@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16, torch.float64])
@pytest.mark.parametrize("size", [1, 7, 4096, 10_001])
def test_fingerprint_depends_on_every_bit_and_not_on_the_layout(dtype, size):
    generator = torch.Generator().manual_seed(size)
    unaligned = torch.randn(size + 1, generator=generator).to(dtype)[1:]
    original = fingerprint.of([unaligned])
    assert original == fingerprint.of([unaligned.clone()]) == fingerprint.of([unaligned.repeat_interleave(2)[::2]])
    for bit in torch.randint(8 * unaligned.nbytes, (50,), generator=generator).tolist():
        changed = unaligned.clone()
        changed.view(torch.uint8)[bit // 8] ^= 1 << bit % 8
        assert fingerprint.of([changed]) != original
    assert fingerprint.of([unaligned, changed]) != fingerprint.of([changed, unaligned])


def test_default_interval_bounds_the_share_of_saving():
    interval = Interval("", now=0)
    assert not interval.is_due(100, 9, 0) and interval.is_due(1, 10, 0)
    assert not interval.is_due(1, 60, 10**9)
    interval.restart(5, now=100)
    for cost, seconds in (4, 200), (60, 900), (300, 3000):
        interval.cost = cost
        assert not interval.is_due(6, 99 + seconds, 0) and interval.is_due(6, 100 + seconds, 0)
    with pytest.raises(ValueError, match="'10 min' is invalid"):
        Interval("10 min", now=0)


def test_end_of_a_loop_is_saved_unless_that_would_slow_down_a_short_job():
    interval = Interval("", now=0)
    assert not interval.is_due_at_end(1, state_bytes=1000)
    assert interval.is_due_at_end(8, state_bytes=1000)
    assert not interval.is_due_at_end(8, state_bytes=1 << 30)
