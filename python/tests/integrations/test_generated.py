"""A fixed selection of the scripts of testdata/scriptgen. The soak runs many more, on fresh seeds."""

import json
import sys
from pathlib import Path

import pytest

PERSISTENT = ["persistent-workers", "transform-generator", "counting-dataset", "validation-loader"]
LOOPS = [
    dict(framework="epochs", habits=["saver", "meters", "logging"], origin="installed", home="caller"),
    dict(framework="epochs", habits=["teacher", "best-copy", "curriculum"], home="local", failure="two-kills"),
    dict(framework="epochs", habits=["dated-folder", "csv", "timer", "tqdm"], failure="saving"),
    dict(framework="epochs", habits=["closure", "module-global", "class-attribute", "slots"], origin="sibling", size=70),
    dict(framework="steps", habits=["ema-dict", "replay-buffer", "wrapper-attribute"], size=320, failure="epoch-end"),
    dict(framework="steps", habits=["permutation", "views", "aliases", "records"], home="attribute", size=5200),
    dict(framework="steps", habits=["simulator", "two-optimizers", "dataclass"], origin="installed", home="callback"),
    dict(framework="steps", habits=["prefetch"], failure="notice"),
    dict(framework="steps", habits=["input-file"], failure="after-checkpoint"),
    dict(framework="steps", habits=["credential"], origin="installed"),
    dict(framework="steps", habits=["descriptor"], origin="installed"),
    dict(framework="steps", habits=["ema-list", "private-attribute"], ranks=2, launcher="gang", sharded=True),
    dict(framework="epochs", habits=["metric-logger"], ranks=2, launcher="shared", failure="notice"),
    dict(framework="epochs", habits=["curriculum"], options=["persistent-workers"], checkpoint=10),
    dict(
        framework="steps",
        habits=["count-operations", "cast-parameter", "constant-natives", "new-logger", "class-without-module"],
        options=["primed-optimizer"],
    ),
    dict(framework="steps", constants=110_000, interval=10, checkpoint=10),
    dict(framework="steps", habits=["native-simulator"]),
    dict(framework="steps", habits=["child-simulator"]),
    dict(framework="steps", habits=["module-global"], origin="installed"),
    dict(framework="steps", habits=["deep-native"], size=5200),
]
FRAMEWORKS = [
    dict(framework="accelerate", options=["validation-loader", "accumulation", "scheduler"]),
    dict(framework="trainer", options=["early-stopping", "progress-bar"], failure="two-kills"),
    dict(framework="trainer", habits=["ema-module", "dataframe"], origin="installed", home="callback"),
    dict(framework="lightning", options=["rate-monitor", "own-checkpoints", "scheduler"]),
    dict(framework="lightning", habits=["private-attribute", "torchmetrics"], home="attribute", interval=6, checkpoint=12),
    dict(framework="trainer", options=[*PERSISTENT, "accumulation"], failure="two-kills"),
    dict(framework="lightning", options=PERSISTENT, failure="two-kills", checkpoint=5),
    dict(framework="trainer", options=["own-checkpoints"], ranks=2, launcher="gang", sharded=True),
    dict(framework="trainer", constants=110_000),
    dict(framework="lightning", options=["validation-loader"], ranks=2, launcher="gang", sharded=True),
    dict(framework="lightning", options=["validation-loader", "fsdp1"], ranks=2, launcher="gang", sharded=True),
]


@pytest.mark.parametrize("cases", [pytest.param(LOOPS, id="loops"), pytest.param(FRAMEWORKS, id="frameworks", marks=pytest.mark.long)])
def test_scripts_resume_with_equal_files_or_name_their_loss(python, cases):
    flags = [f"--case={json.dumps({'seed': seed, **case})}" for seed, case in enumerate(cases)]
    python("-m", "scriptgen", "--strict", "--no-shrink", *flags)


@pytest.mark.long
def test_quantized_training_resumes(python):
    libraries = Path(sys.prefix, "quantization", "site-packages")
    if not libraries.exists():
        pytest.skip("test/python/install provides bitsandbytes and torchao")
    script, gang = Path(__file__).with_name("quantized.py"), {"ranks": 2, "launcher": "gang"}
    cases = {"float8": gang, "eight_bits": gang, "paged": {}, "qlora": {"framework": "trainer"}}
    flags = [
        f"--case={json.dumps({'seed': 1, 'framework': 'steps', 'script': f'{script} {name}', **case})}" for name, case in cases.items()
    ]
    python("-m", "scriptgen", "--strict", "--no-shrink", *flags, path=[str(libraries)])


def test_campaign_fails_if_no_script_runs(python):
    assert "    0 scripts" in python("-m", "scriptgen", "--framework=steps", "--minutes=0", fails=True)


@pytest.mark.long
def test_error_in_weirs_code_never_fails_a_framework(python):
    here = Path(__file__).parent
    python(here.parent / "extras" / "broken_hooks.py", here / "hooked_frameworks.py", "0")


def test_written_scripts_compile(python, tmp_path):
    python("-m", "scriptgen", "--seed=0", "--count=300", "--write", tmp_path)
    assert len(list(tmp_path.glob("*/code/train.py"))) == 300
    for path in tmp_path.rglob("*.py"):
        compile(path.read_bytes(), path, "exec")
