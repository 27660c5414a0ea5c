"""Audit the attributes of Trainer, Lightning and Accelerate, which a script's audit leaves to the drivers."""

import re
import runpy
import tempfile
from pathlib import Path

import restarts
from weir.reproducible import agent, startup

# What a restore does not bring back, and why that cannot change a result.
REVIEWED = {
    r"\._checkpoint_io$": "It is created at its first use, and has no state.",
    r"\._last_val_time$": "It is from this machine's clock.",
    r"accelerator\._dataloaders$": "It lists the loaders of past evaluations.",
    r"\._dataloader_references_ref$": "Only its last entry is used, which is the running loader.",
    r"\.eval_dataloader$": "Each evaluation sets it.",
    r"_progress_bar_id$": "It only shows progress.",
    r"val_loop\.(_combined_loader\._iterator|_seen_batches_per_dataloader)": "Each validation sets it.",
    r"val_loop\._has_run$": "It only turns the warning about a missing monitor into an error.",
}

with tempfile.TemporaryDirectory() as temporary:
    restarts.prepare(Path(temporary))
    startup.install()
    functions = runpy.run_path(str(Path(__file__).with_name("frameworks.py")))
    from weir.reproducible.audit import ignored

    ignored.FRAMEWORKS = ()
    agent.abridged = list
    lost = set()
    for name in "train_trainer_until_it_stops_early", "train_lightning_until_it_stops_early", "train_with_accelerate":
        journals, _, _ = restarts.run(functions[name], Path(temporary, name), "8", [10])
        lost.update(journals[-1].lost)
    unreviewed = sorted(path for path in lost if not any(re.search(pattern, path) for pattern in REVIEWED))
    assert lost and not unreviewed, "a driver must restore these, or REVIEWED must explain them:\n" + "\n".join(unreviewed)
