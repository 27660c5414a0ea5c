"""Continue the scripts of revised.py with changed settings from each other's checkpoints, on restarts.py's harness."""

import functools
import json
import os
import shutil
import sys
import tempfile
from pathlib import Path

import restarts
from weir.reproducible import startup


class Run:
    """One start of a function, from the last checkpoint of `parent` if there is one."""

    def __init__(self, function, parent=None, accepts=False, **settings):
        self.function = functools.partial(function, **settings)
        root = Path(tempfile.mkdtemp(dir=temporary))
        self.checkpoints = root / "checkpoints"
        plan = {}
        if parent:
            shutil.copytree(parent.checkpoints, self.checkpoints)
            plan = {"revised_after": parent.saved_step(), "accepts_changes": accepts}
        os.environ.update(WEIR_CHECKPOINTS=str(self.checkpoints), WEIR_COMMITS="", WEIR_CHECKPOINT_EVERY="100")
        code, entries = restarts.launch(self.function, root, **plan)
        self.refusal = "".join(entry.get("refusal", "") for entry in entries)
        assert code == bool(self.refusal) and not any(entry.get("restore", {}).get("lost") for entry in entries), entries
        self.weights = {entry["step"]: entry["weights"] for entry in entries if "step" in entry}
        self.warnings = "".join(path.read_text() for path in root.glob("warnings"))
        self.result = "".join(path.read_text() for path in root.glob("work/result.txt"))

    def saved_step(self):
        return json.loads(next(self.checkpoints.glob(".weir/step-*/header")).read_text())["step"]

    def fork(self, **changes):
        return Run(self.function, self, **changes)

    def check_refusal(self, text, **changes):
        refusal = self.fork(**changes).refusal
        assert text in refusal, f"{changes}: {refusal!r}"

    def check_applied(self, text, **changes):
        """Check that a fork is refused, and ends with the settings of a fresh run once it is accepted."""
        self.check_refusal(text, **changes)
        accepted, fresh = self.fork(accepts=True, **changes), Run(self.function, **changes)
        assert text in accepted.warnings and accepted.result == fresh.result, (vars(accepted), fresh.result)

    def check_longer(self, first_step, **changes):
        longer, fresh = self.fork(epochs=5, **changes), Run(self.function, epochs=5, **changes)
        assert longer.weights == {step: weights for step, weights in fresh.weights.items() if step >= first_step}, vars(longer)
        assert longer.result == fresh.result, (longer.result, fresh.result)


def check_plain():
    parent = Run(plain)
    parent.check_longer(19)
    parent.check_applied("lr is 0.01 instead of 0.1", epochs=5, rate=0.01, beta=0.5)
    parent.check_refusal("net.0.weight (from shape (4, 3) to shape (5, 3))", width=5, accepts=True)
    parent.check_refusal("overwrite plain: net.0.bias", is_frozen=True, accepts=True)
    parent.check_refusal("meters['sum'] (new)", name="sum")
    parent.check_refusal("initial value of plain: meters['total'] (from 0.0 to 1.0)", initial=1.0)
    parent.check_refusal("overwrite plain: mixed['limit'] (from 1 to 2)", limit=2, accepts=True)
    Run(plain, schedule="cosine").check_applied("lr is 0.0345492 instead of 0", epochs=5)
    Run(plain, schedule="cosine").check_refusal("learning rate would stay", epochs=5, schedule="", accepts=True)
    Run(renamed).check_refusal("loses the state of best", name="winner")
    Run(plain, schedule="plateau").check_refusal("['lr'] (from 0.1 to 0.2)", rate=0.2, accepts=True)


def check_trainer():
    Run(trainer).check_longer(18, logging_steps=2)
    Run(trainer, schedule="linear").check_applied("lr is 0.0433333 instead of 0.00555556", epochs=5)


def check_lightning():
    parent = Run(lightning)
    parent.check_longer(18, patience=3)
    parent.check_refusal("callback 0 (EarlyStopping)", patience=0)
    Run(lightning, schedule="linear").check_applied("lr is 0.06 instead of 0.0333333", epochs=5)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        restarts.prepare(Path(temporary))
        startup.install()
        from revised import lightning, plain, renamed, trainer

        __name__ = restarts.__name__ = "weir.harness"  # Its variables differ between starts, and must not count as the script's.

        for name in sys.argv[1:] or ("plain", "trainer", "lightning"):
            globals()[f"check_{name}"]()
