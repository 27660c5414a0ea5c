"""Train small XGBoost models, and record their predictions for TestPredictionsMatchXGBoost.

Run it in this directory, with the packages of test/python/requirements.txt.
"""

import json
from pathlib import Path

import numpy as np
import pandas as pd
import xgboost

CASES = {
    "dart": {"objective": "reg:squarederror", "booster": "dart", "rate_drop": 0.9},
    "logistic": {"objective": "binary:logistic"},
    "poisson": {"objective": "count:poisson"},
    "softmax": {"objective": "multi:softprob", "num_class": 3},
}
# UBJSON stores the integer categories with their type, whose sign matters for these values.
CATEGORIES = {
    "city": pd.Index(["Lima", "Oslo", "Rome"]),
    "floor": pd.Index([7, 100, 200], dtype="uint8"),
    "delta": pd.Index([-200, -7, 100], dtype="int16"),
}
ROWS, RECORDED_ROWS = 400, 24

rng = np.random.default_rng(1)
# XGBoost takes its thresholds from the data, so many of these few ages equal one. The code -1 is a missing category.
table = pd.DataFrame({"age": rng.choice([-1.5, 0.1, 2, 30, np.nan], ROWS)})
signal = table["age"].fillna(1).clip(-2, 3).to_numpy() / 2
for name, categories in CATEGORIES.items():
    codes = rng.integers(-1, 3, ROWS)
    table[name] = pd.Categorical.from_codes(codes, categories)
    signal = signal + rng.normal(size=4)[codes]
rows = table[:RECORDED_ROWS]

predictions = {}
for name, parameters in CASES.items():
    labels = np.digitize(signal, np.quantile(signal, [0.7] if name == "logistic" else [0.5, 0.8]))
    booster = xgboost.train({"max_depth": 3, **parameters}, xgboost.DMatrix(table, labels, enable_categorical=True), 2)
    booster.save_model(f"{name}.ubj")
    predicted = xgboost.Booster(model_file=f"{name}.ubj").predict(xgboost.DMatrix(rows, enable_categorical=True))
    predictions[name] = [round(float(p), 6) for p in predicted.ravel()]
fields = [["" if pd.isna(x) else str(x) for x in row] for row in rows.astype(object).to_numpy()]
Path("recorded.json").write_text(json.dumps({"rows": fields, "predictions": predictions}) + "\n")
