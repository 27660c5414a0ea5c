"""Turn a case into source files."""

import re
import sys
from pathlib import Path
from textwrap import dedent, indent

from scriptgen import templates
from scriptgen.cases import EPOCHS, STEPS_PER_EPOCH, Case
from scriptgen.habits import HABITS, LOOPS

_HOOKS = ("setup", "epoch_start", "batch", "step", "epoch_end", "finish")
_VARIABLE = re.compile(r"\$(\w+)")
_LIBRARIES = {"accelerate", "lightning", "torch", "torchmetrics", "tqdm", "transformers", "weir"}
_IMPORTS = {
    "np": "import numpy as np",
    "pd": "import pandas as pd",
    "Path": "from pathlib import Path",
    "DataLoader": "from torch.utils.data import DataLoader",
    "StatefulDataLoader": "from torchdata.stateful_dataloader import StatefulDataLoader",
    "SummaryWriter": "from torch.utils.tensorboard import SummaryWriter",
    "DTensor": "from torch.distributed.tensor import DTensor",
    "fully_shard": "from torch.distributed.fsdp import fully_shard",
    "init_device_mesh": "from torch.distributed.device_mesh import init_device_mesh",
}
# The variables of the templates that a function may need from its caller.
_CONTEXT = ("model", "network", "optimizer", "scheduler", "accelerator", "dataset", "loader", "validation", "out")
_HOOK_ARGUMENTS = {"epoch_start": ["epoch"], "batch": ["x", "y"], "step": ["x", "step", "value"], "epoch_end": ["epoch", "score"]}


def write(case: Case, directory: Path) -> None:
    """Write code/train.py, and the module with its classes into code or site-packages."""
    if case.script:
        source, _, argument = case.script.rpartition(" ")
        (directory / "code").mkdir(parents=True)
        (directory / "code" / "train.py").write_text(f"ARGUMENT = {argument!r}\n{Path(source).read_text()}")
        return
    definitions = "\n\n".join(_clean(HABITS[name].define) for name in case.habits if HABITS[name].define)
    files = {}
    if definitions and case.origin != "script":
        folder = "code" if case.origin == "sibling" else "site-packages"
        files[f"{folder}/trainkit.py"] = definitions
        names = re.findall(r"^(?:class|def) (\w+)", definitions, re.MULTILINE)
        definitions = f"from trainkit import {', '.join(names)}"
    files["code/train.py"] = definitions + "\n\n" + _Script(case).source()
    for name, source in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"# {case}\n{_imports(source)}\n\n{source.strip()}\n")


def _clean(fragment: str) -> str:
    return dedent(fragment).strip()


def _mentions(source: str, name: str) -> bool:
    return re.search(rf"(?<![\w.']){name}\b", source) is not None


def _imports(source: str) -> str:
    owners = set(re.findall(r"(?<![\w.'-])(\w+)\.\w", source))
    lines = [f"import {name}" for name in sorted(owners & (sys.stdlib_module_names | _LIBRARIES))]
    lines += [line for name, line in _IMPORTS.items() if _mentions(source, name)]
    return "\n".join(lines)


def _function(signature: str, *statements: str) -> str:
    return f"def {signature}:\n" + indent("\n".join(filter(None, statements)), "    ")


def _conditions(case: Case) -> set[str]:
    conditions = {case.framework, case.launcher, *case.options}
    if not case.habits:
        conditions.add("stock")
    if case.constants:
        conditions |= {"constants", f"constant-{case.records}"}
    if case.ranks > 1:
        conditions.add("sharded" if case.sharded else "replicated")
    if case.framework not in LOOPS and conditions & {"early-stopping", "own-checkpoints"}:
        conditions |= {"validation-loader", "own-checkpoints"}
    if case.framework == "lightning" and case.sharded:
        conditions.add("wrapped" if "fsdp1" in conditions else "model-parallel")
        conditions.discard("clipping")  # Lightning cannot clip sharded gradients by their norm.
    return conditions


class _Script:
    """The source of train.py, without its imports and the habits' definitions."""

    def __init__(self, case: Case) -> None:
        self._case = case
        self._conditions = _conditions(case)
        self._habits = [HABITS[name] for name in case.habits]
        self._definitions: list[str] = []  # further functions and classes at the top level
        self._fragments = {"update": templates.UPDATE, "validate": templates.VALIDATE, "declare": ""}
        for hook in _HOOKS:
            self._fragments[hook] = "\n".join(_clean(getattr(habit, hook)) for habit in self._habits if getattr(habit, hook))
        for habit in self._habits:
            if habit.result:
                self._fragments["finish"] += f"\nsave({habit.result}, out / '{habit.name}.pt')"
        self._variables = sorted(set(_VARIABLE.findall(self._fragments["setup"])))

    def source(self) -> str:
        case = self._case
        declaration = "global " + ", ".join(self._variables) if self._variables and case.home == "global" else ""
        training = self._loop() if case.framework in LOOPS else self._framework()
        body = self._expand(templates.BEGIN + training + templates.END)
        if case.launcher == "spawn":
            body = _function("main()", declaration, body) + "\n" + templates.SPAWN
        elif case.home != "global":
            body = _function("main()", body) + "\n" + templates.MAIN
        elif case.launcher == "torchrun":  # From Python 3.14 on, a loader's workers would import this script, which has no main guard.
            body = "multiprocessing.set_start_method('fork')\n" + body
        constants = {
            "EPOCHS": EPOCHS,
            "STEPS_PER_EPOCH": STEPS_PER_EPOCH,
            "RANKS": case.ranks,
            "SIZE": case.size,
            "CONSTANTS": case.constants,
            "OFFSETS": min(case.size, 320) if any(habit.per_parameter for habit in self._habits) else 1,
            "ACCUMULATION": 2 if "accumulation" in case.options else 1,
            "WORKERS": sum(name.endswith("-workers") for name in case.options),
            "PERSISTENT": "persistent-workers" in case.options,
        }
        header = "\n".join(f"{name} = {value}" for name, value in constants.items())
        return "\n\n".join([header, self._expand(templates.COMMON), *self._definitions, body])

    def _expand(self, template: str) -> str:
        lines = []
        for line in _clean(template).splitlines():
            if condition := re.fullmatch(r"(.*)  # (if|unless) (\S+)", line):
                line, keyword, name = condition.groups()
                if (name in self._conditions) != (keyword == "if"):
                    continue
            if reference := re.fullmatch(r"( *)<(\w+)>", line):
                margin, name = reference.groups()
                lines += indent(self._expand(self._fragments[name]), margin).splitlines()
            else:
                lines.append(line)
        return "\n".join(lines)

    def _place_variables(self, prefix: str) -> None:
        for hook in _HOOKS:
            self._fragments[hook] = _VARIABLE.sub(prefix + r"\1", self._fragments[hook])

    def _framework(self) -> str:
        home, is_trainer = self._case.home, self._case.framework == "trainer"
        if home == "callback":
            self._place_variables("hooks.")
        elif home == "attribute":
            self._place_variables("trainer." if is_trainer else "module.")
        else:
            self._place_variables("")
            if self._variables:
                self._fragments["declare"] = ("global " if home == "global" else "nonlocal ") + ", ".join(self._variables)
        self._fragments["classes"] = templates.TRAINER_CLASSES if is_trainer else templates.LIGHTNING_CLASSES
        self._fragments["sharding"] = templates.TRAINER_SHARDING if is_trainer else templates.LIGHTNING_SHARDING
        return templates.TRAINER if is_trainer else templates.LIGHTNING

    def _loop(self) -> str:
        case = self._case
        self._fragments["inner_loop"] = templates.INNER_LOOPS[case.framework]
        self._place_variables({"attribute": "experiment.", "callback": "self."}.get(case.home, ""))
        if case.home == "attribute":
            self._definitions.append("class Experiment:\n    pass")
            self._fragments["setup"] = "experiment = Experiment()\n" + self._fragments["setup"]
        elif case.home == "callback":
            self._extract_callback()
        elif case.home == "caller":
            self._extract_inner_loop()
        prepare = templates.PREPARE_ACCELERATE if case.framework == "accelerate" else templates.PREPARE
        return prepare + "<setup>\n" + ("<inner_loop>" if case.framework == "steps" else templates.EPOCH_LOOP)

    def _extract_callback(self) -> None:
        """Move the code of the habits into the methods of a class."""
        methods = ['"""Called by the training loop."""']
        for hook in _HOOKS:
            if code := self._fragments[hook]:
                arguments = _HOOK_ARGUMENTS.get(hook, []) + [name for name in _CONTEXT if _mentions(code, name)]
                signature = f"on_{hook}({', '.join(['self', *arguments])})"
                methods.append(_function(signature, code, "return x, y" if hook == "batch" else ""))
                call = f"callback.on_{hook}({', '.join(arguments)})"
                self._fragments[hook] = f"x, y = {call}" if hook == "batch" else call
        self._definitions.append("class Callback:\n" + indent("\n\n".join(methods), "    "))
        self._fragments["setup"] = "callback = Callback()\n" + self._fragments["setup"]

    def _extract_inner_loop(self) -> None:
        """Move the inner loop into a function, which gets only the variables that it uses."""
        code = self._expand("<inner_loop>")
        variables = [name for name in self._variables if _mentions(code, name)]
        arguments = ", ".join([name for name in _CONTEXT if _mentions(code, name)] + variables)
        call = f"train({arguments})" if self._case.framework == "steps" else f"train_epoch(epoch, {arguments})"
        results = ", ".join(["value", *variables])
        self._definitions.append(_function(call, "value = None", code, f"return {results}"))
        self._fragments["inner_loop"] = f"{results} = {call}"
