from typing import NamedTuple

import weir


class Halves(NamedTuple):
    cheap: weir.Table
    dear: weir.Table


@weir.operator
def clean(table: weir.Table, share: float = 0.1) -> weir.Table:
    return table[table.price > 0].sample(frac=share)


@weir.operator(retries=2, cache=True, resources={"memory": "1GiB"})
def halve(table: weir.Table, border: float) -> Halves:
    return Halves(table[table.price < border], table[table.price >= border])


@weir.operator
def describe(table: weir.Table, columns: list[str], note: str | None = None) -> dict[str, float]:
    return {column: table[column].mean() for column in columns}


@weir.operator
def tell(report: weir.File, errors: list[float]) -> None:
    print(report, errors)


class Net:  # a stand-in for a PyTorch module, so that the test does not need PyTorch
    def forward(self, x: object) -> object:
        return x


@weir.workflow
def prepare(raw: weir.Table, share: float = 1.0):
    return clean(raw, share=share)


@weir.workflow(seed=3)
def flats(raw: weir.Table = "flats.csv", rate: float = 0.01, release: bool = False):
    """Predicts the prices of flats.

    This is for people who read Python."""
    halves = halve(prepare(raw), 100)
    means = describe(halves.dear, ["price", "size"], note="1.5")
    parts = weir.steps.split(data=halves.cheap, label="price", predict="number", validation=0.1, missing={"size": "mean"})
    with weir.each(rate=[0.01, 0.1], units=[16, 64], at_most=2, step="trial") as trial:
        layers = [{"type": "dense", "units": trial.units}]
        trained = weir.steps.train(data=parts.train, model={"layers": layers}, optimizer={"name": "adam", "rate": trial.rate}, epochs=2)
        scores = weir.steps.evaluate(data=parts.validation, model=trained.model)
    weir.steps.train(
        data=parts.train, model={"class": Net, "arguments": {"hidden": 128}}, optimizer={"name": "sgd", "rate": rate}, step="own"
    )
    best = trial.lowest(scores.rmse)
    final = weir.steps.evaluate(data=parts.test, model=best(trained.model), step="examine")
    with weir.when((final.rmse < means["price"] * rate) & release):
        exported = weir.steps.export(model=best(trained.model), name=f"flats-{rate}", description="those who read Python see this")
        weir.steps.deploy(model=exported.model, name="flats")
    with weir.step("last", after=[exported]):
        tell(halves.cheap, scores.rmse)
    return {"rmse": final.rmse, "rate": best(trial.rate)}
