"""Draw the dimensions of a script from a seed, and simplify them."""

import json
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from importlib.metadata import version
from importlib.util import find_spec

from scriptgen.habits import FRAMEWORKS, HABITS, LOOPS

EPOCHS, STEPS_PER_EPOCH = 5, 6
SIZES = (8, 70, 320, 5200)
# The numbers of objects in a constant table, on both sides of the bounds of the audit and the saver, and the kinds of them.
CONSTANTS = (0, 3_000, 55_000, 66_000, 94_000, 110_000)
RECORDS = ("tuples", "dicts", "objects")
ORIGINS = ("script", "sibling", "installed")
HOMES = ("global", "local", "caller", "attribute", "callback")
LAUNCHERS = ("gang", "shared", "torchrun", "spawn")
FAILURES = ("within-epoch", "epoch-end", "after-checkpoint", "saving", "notice", "two-kills")
_WITH_LOADERS = ("epochs", "accelerate", "trainer", "lightning")
# The stock features, and the frameworks that have them.
OPTIONS = {
    "accumulation": FRAMEWORKS,
    "scheduler": FRAMEWORKS,
    "clipping": FRAMEWORKS,
    "loader-workers": _WITH_LOADERS,
    "persistent-workers": _WITH_LOADERS,
    "transform-generator": FRAMEWORKS,
    "counting-dataset": FRAMEWORKS,
    "mixing-dataset": _WITH_LOADERS,
    "stateful-loader": ("epochs",),
    "endless-stream": ("steps",),
    "primed-optimizer": ("steps", "epochs"),
    "sampled-stream": ("epochs",),
    "validation-loader": FRAMEWORKS,
    "own-checkpoints": ("accelerate", "trainer", "lightning"),
    "early-stopping": ("trainer", "lightning"),
    "progress-bar": ("trainer", "lightning"),
    "tensorboard-logger": ("trainer", "lightning"),
    "rate-monitor": ("lightning",),
    "fsdp1": ("lightning",),  # if it is sharded
    "flat-parameters": ("lightning",),  # with fsdp1
}


@dataclass(frozen=True)
class Case:
    """A script and its failure. The defaults are the simplest values."""

    seed: int
    framework: str
    habits: tuple[str, ...] = ()
    options: tuple[str, ...] = ()
    origin: str = "script"  # where the habits' classes are defined
    home: str = "global"  # where their variables live
    size: int = SIZES[0]
    constants: int = CONSTANTS[0]
    records: str = RECORDS[0]
    ranks: int = 1
    launcher: str = "single"
    sharded: bool = False  # FSDP2 instead of DDP
    failure: str = "within-epoch"
    interval: int = 5  # steps between checkpoints
    checkpoint: int = 15  # the step of a checkpoint shortly before the failure
    script: str = ""  # a handwritten one with 30 steps in place of the generated one, as a path and an argument

    def to_json(self) -> str:
        """Encode the fields that differ from their defaults."""
        return json.dumps({name: value for name, value in vars(self).items() if value != getattr(Case, name, None)})

    @staticmethod
    def from_json(text: str) -> "Case":
        case = Case(**json.loads(text))
        return replace(case, habits=tuple(case.habits), options=tuple(case.options))


@dataclass(frozen=True)
class Fault:
    """The end of one start."""

    point: str  # "running" or "saving" for a kill, or "notice"
    step: int


def faults(case: Case) -> list[Fault]:
    """Return the faults of a case, in order."""
    step = case.checkpoint
    return {
        "none": [],  # a control, which is never drawn: saving alone must change no file
        "within-epoch": [Fault("running", step + 3)],
        "epoch-end": [Fault("running", (step // STEPS_PER_EPOCH + 1) * STEPS_PER_EPOCH)],
        "after-checkpoint": [Fault("running", step + 1)],
        "saving": [Fault("saving", step + case.interval)],
        "notice": [Fault("notice", step)],
        "two-kills": [Fault("running", step + 2), Fault("running", step + case.interval + 2)],
    }[case.failure]


def draw(seed: int, framework: str | None = None, ranks: int | None = None, launcher: str | None = None, names: Sequence[str] = ()) -> Case:
    """Return the case of a seed. The other arguments fix dimensions; `names` has habits and options, or "stock"."""
    rng = random.Random(seed)
    supported = OPTIONS | {name: habit.frameworks for name, habit in HABITS.items()} | {"stock": FRAMEWORKS}
    frameworks = [each for each in FRAMEWORKS if framework in (None, each) and all(each in supported[name] for name in names)]
    if not frameworks:
        raise SystemExit(f"scriptgen: no selected framework supports {', '.join(names)}")
    framework = rng.choice(frameworks)

    habits = rng.sample([name for name in HABITS if framework in supported[name]], rng.randint(1, 4))
    if framework in ("accelerate", "trainer", "lightning") and rng.random() < 0.2:
        habits = []
    if names:
        habits = [name for name in names if name in HABITS]
    chance = 0.2 if habits else 0.5
    options = [name for name in OPTIONS if framework in supported[name] and (rng.random() < chance or name in names)]

    # Any 300 consecutive seeds have at least 42 scripts on several ranks.
    several = rng.choice([2, 2, 3])
    ranks = ranks or (several if launcher or seed % 7 == 0 else 1)
    launcher = launcher or rng.choices(LAUNCHERS, weights=[12, 8, 1, 1])[0]
    if ranks > 1 and launcher == "spawn":  # Workers would be spawned too, and import all libraries in each epoch.
        options = [name for name in options if not name.endswith("-workers")]
    if "persistent-workers" in options:  # These combinations only get a warning.
        options = [name for name in options if name not in ("mixing-dataset", "stateful-loader")]
    if "stateful-loader" in options and not find_spec("torchdata"):
        options.remove("stateful-loader")
    if "fsdp1" in options and {"early-stopping", "own-checkpoints"} & set(options):
        options.remove("fsdp1")  # On CPUs, PyTorch 2.13 crashes when Lightning saves FSDP1's whole state dict, even without Weir.
    # Within a trainer, the habits would use the model outside its wrapper.
    is_shardable = framework in ("steps", "epochs") or (framework != "accelerate" and not habits)
    if framework == "trainer" and version("transformers").startswith("4."):  # It selects FSDP2 in another way.
        is_shardable = False
    if framework == "trainer" and "early-stopping" in options and launcher != "gang":
        is_shardable = False  # Its best_model_checkpoint then depends on which rank creates the shared directory first.
    can_shard = ranks > 1 and is_shardable and not any(HABITS[name].copies_model for name in habits)
    interval = rng.randint(4, 7)
    return Case(
        seed=seed,
        framework=framework,
        habits=tuple(habits),
        options=tuple(options),
        origin=rng.choice(ORIGINS),
        home=rng.choice([home for home in HOMES if framework in LOOPS or home != "caller"]),
        size=rng.choices(SIZES, weights=[5, 2, 2, 1])[0],
        ranks=ranks,
        launcher=launcher if ranks > 1 else "single",
        sharded=rng.random() < 0.5 and can_shard and _has_fsdp2(),
        failure=rng.choice(FAILURES),
        interval=interval,
        checkpoint=rng.choice(range(2 * interval, 21, interval)),
        constants=rng.choices(CONSTANTS, weights=[45, 1, 1, 1, 1, 1])[0],
        records=rng.choice(RECORDS),
    )


def _has_fsdp2() -> bool:
    """Report whether FSDP2 is public and runs on CPUs."""
    major, minor = version("torch").split(".")[:2]
    return (int(major), int(minor)) >= (2, 8)


def simpler(case: Case) -> Iterator[Case]:
    """Yield the cases that are simpler in one respect."""
    if case.ranks > 1:
        yield replace(case, ranks=1, launcher="single", sharded=False)
    for name in case.habits:
        yield replace(case, habits=tuple(other for other in case.habits if other != name))
    for name in case.options:
        yield replace(case, options=tuple(other for other in case.options if other != name))
    for field in ("size", "constants", "records", "sharded", "origin", "home", "failure"):
        default = getattr(Case, field)
        if getattr(case, field) != default:
            yield replace(case, **{field: default})
