"""The problems on which optuna_test.go compares Weir with Optuna.

Usage: problems.py PROBLEM DIGITS_CSV. Each line of the input is a JSON request, and gets one line in response:

    {}                          the search space, the number of trials, and the steps at which a trial logs
    {"values": {}, "step": 4}   the loss of a trial after that many steps
    {"seed": 1}                 the best loss and the training steps of a search by Optuna
"""

import itertools
import json
import math
import sys
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
import optuna

Values = dict[str, Any]
# A problem yields the loss after each training step.
Problem = Callable[[Values], Iterator[float]]

STEPS = [1, 4, 16, 24]


def branin(x: np.ndarray) -> float:
    square = (x[1] - 5.1 / (4 * math.pi**2) * x[0] ** 2 + 5 / math.pi * x[0] - 6) ** 2
    return float(square + 10 * (1 - 1 / (8 * math.pi)) * math.cos(x[0]) + 10)


def hartmann6(x: np.ndarray) -> float:
    a = np.array([[10, 3, 17, 3.5, 1.7, 8], [0.05, 10, 17, 0.1, 8, 14], [3, 3.5, 1.7, 10, 17, 8], [17, 8, 0.05, 10, 0.1, 14]])
    p = 1e-4 * np.array(
        [
            [1312, 1696, 5569, 124, 8283, 5886],
            [2329, 4135, 8307, 3736, 1004, 9991],
            [2348, 1451, 3522, 2883, 3047, 6650],
            [4047, 8828, 8732, 5743, 1091, 381],
        ]
    )
    return float(-np.array([1, 1.2, 3, 3.2]) @ np.exp(-(a * (x - p) ** 2).sum(axis=1)))


def rosenbrock(x: np.ndarray) -> float:
    return float((100 * (x[1:] - x[:-1] ** 2) ** 2 + (1 - x[:-1]) ** 2).sum())


def with_learning_curve(function: Callable[[np.ndarray], float], scale: float) -> Problem:
    """Add an error that varies between trials and decays to 0, so that early values rank the trials imperfectly."""

    def curve(values: Values) -> Iterator[float]:
        x = np.array([values[name] for name in sorted(values)], dtype=float)
        loss, error = function(x), scale * (1 + math.sin(997 * x.sum()))
        return (loss + error * (1 / step - 1 / STEPS[-1]) for step in itertools.count(1))

    return curve


def digits(path: str) -> Problem:
    """Train a network with one hidden layer by SGD with momentum. The loss is the validation cross-entropy."""
    table = np.random.default_rng(0).permutation(np.loadtxt(path, delimiter=",", skiprows=1, dtype=np.float32))
    x, y = table[:, :-1] / 16, np.eye(10, dtype=np.float32)[table[:, -1].astype(int)]
    num_train, batch = 1200, 100

    def curve(values: Values) -> Iterator[float]:
        rng, units, is_relu = np.random.default_rng(0), values["units"], values["activation"] == "relu"
        weights = [(rng.normal(size=shape) / math.sqrt(shape[0])).astype(np.float32) for shape in [(64, units), (units, 10)]]
        velocities = [np.zeros_like(w) for w in weights]

        def forward(inputs: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
            hidden = np.maximum(inputs @ weights[0], 0) if is_relu else np.tanh(inputs @ weights[0])
            logits = hidden @ weights[1]
            odds = np.exp(logits - logits.max(axis=1, keepdims=True))
            return hidden, odds / odds.sum(axis=1, keepdims=True)

        while True:
            for i in range(0, num_train, batch):
                hidden, probabilities = forward(x[i : i + batch])
                outer = (probabilities - y[i : i + batch]) / batch
                inner = outer @ weights[1].T * (hidden > 0 if is_relu else 1 - hidden**2)
                for w, v, gradient in zip(weights, velocities, [x[i : i + batch].T @ inner, hidden.T @ outer], strict=True):
                    v[:] = values["momentum"] * v + gradient + values["decay"] * w
                    w[:] = w - values["rate"] * v
            correct = (forward(x[num_train:])[1] * y[num_train:]).sum(axis=1)
            yield float(-np.log(np.nan_to_num(correct) + 1e-12).mean())

    return curve


def define(name: str, digits_path: str) -> tuple[Problem, dict[str, Any], int]:
    """Return a problem, its search space as written in a workflow, and the number of trials."""
    if name == "branin":
        return with_learning_curve(branin, 1), {"x0": "-5.0..10.0", "x1": "0.0..15.0"}, 100
    if name == "hartmann6":
        return with_learning_curve(hartmann6, 0.2), {f"x{i}": "0.0..1.0" for i in range(6)}, 100
    if name == "rosenbrock4":
        return with_learning_curve(rosenbrock, 5), {f"x{i}": "-2.048..2.048" for i in range(4)}, 100
    space = {"rate": "log(0.0001..3.0)", "momentum": "0.0..0.99", "decay": "log(0.000001..0.1)", "units": "log(4..128)"}
    return digits(digits_path), space | {"activation": ["relu", "tanh"]}, 50


def suggest(trial: optuna.Trial, name: str, values: str | list[str]) -> Any:
    if isinstance(values, list):
        return trial.suggest_categorical(name, values)
    log, (low, high) = values.startswith("log("), values.removeprefix("log(").removesuffix(")").split("..")
    if "." in low:
        return trial.suggest_float(name, float(low), float(high), log=log)
    return trial.suggest_int(name, int(low), int(high), log=log)


def run_optuna(problem: Problem, space: dict[str, Any], num_trials: int, seed: int) -> dict[str, float]:
    def objective(trial: optuna.Trial) -> float:
        curve = problem({name: suggest(trial, name, values) for name, values in space.items()})
        for step, loss in enumerate(itertools.islice(curve, STEPS[-1]), start=1):
            if step in STEPS:
                trial.report(loss, step)
                if trial.should_prune():
                    raise optuna.TrialPruned
        return loss

    pruner = optuna.pruners.SuccessiveHalvingPruner(min_resource=1, reduction_factor=4)
    study = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=seed), pruner=pruner)
    study.optimize(objective, n_trials=num_trials)
    return {"loss": study.best_value, "cost": sum(trial.last_step or 0 for trial in study.trials)}


def main() -> None:
    optuna.logging.set_verbosity(optuna.logging.ERROR)
    np.seterr(all="ignore")  # High learning rates diverge.
    problem, space, num_trials = define(*sys.argv[1:])
    response: Any
    for request in map(json.loads, sys.stdin):
        if "seed" in request:
            response = run_optuna(problem, space, num_trials, request["seed"])
        elif "step" in request:
            if request["step"] == STEPS[0]:  # Trials run one after another.
                curve = enumerate(problem(request["values"]), start=1)
            response = next(loss for step, loss in curve if step == request["step"])
        else:
            names = [{"name": name, "values": values} for name, values in space.items()]
            response = {"each": {"names": names}, "trials": num_trials, "steps": STEPS}
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    main()
