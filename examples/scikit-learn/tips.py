"""Train and deploy a scikit-learn pipeline that predicts whether a passenger tips.

weir submit examples/scikit-learn/tips.py --watch
"""

import pandas
import weir
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

NUMBERS, TEXTS = ["distance", "price", "hour"], ["payment", "borough"]


@weir.operator
def prepare(rides: weir.Table, zones: weir.Table) -> weir.Table:
    table = rides.dropna(subset=["tip"]).merge(zones, on="zone")
    table["gives"] = (table.tip > 0).astype(int)
    table["hour"] = pandas.to_datetime(table["at"]).dt.hour
    return table[[*NUMBERS, *TEXTS, "gives"]]


@weir.operator(resources={"memory": "1GiB"})
def fit(table: weir.Table, trees: int) -> weir.Model:
    columns = make_column_transformer((StandardScaler(), NUMBERS), (OneHotEncoder(sparse_output=False), TEXTS))
    pipeline = make_pipeline(columns, HistGradientBoostingClassifier(max_iter=trees, random_state=1))
    # Each column becomes a named model input.
    return pipeline.fit(table[NUMBERS + TEXTS], table.gives)


@weir.workflow
def tips(rides: weir.Table = "../tips/rides.csv.gz", zones: weir.Table = "../tips/zones.csv", trees: int = 50):
    """Predict whether a passenger tips, with scikit-learn."""
    sets = weir.steps.split(data=prepare(rides, zones), label="gives", categories=TEXTS)
    model = fit(sets.train, trees)
    scores = weir.steps.evaluate(data=sets.test, model=model)
    with weir.when(scores.auc > 0.7):
        exported = weir.steps.export(model=model, name="tips", label="gives")
        weir.steps.deploy(model=exported.model)
