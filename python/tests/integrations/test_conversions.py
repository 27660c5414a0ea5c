"""A conversion to ONNX that is known to predict differently is not kept as a fallback."""

import numpy as np
import pandas as pd
import pytest
from sklearn.linear_model import LinearRegression
from weir import fitted
from weir.fitted import pipeline

pytest.importorskip("skl2onnx")


@pytest.mark.parametrize(("records", "doubt", "is_kept"), [(300, "for 1 of 300 real records", False), (50, "cannot be verified", True)])
def test_only_an_unrefuted_conversion_is_a_fallback(tmp_path, records, doubt, is_kept):
    table = pd.DataFrame(np.random.default_rng(0).normal(size=(records, 2)), columns=["a", "b"])
    model = LinearRegression().fit(table, table.a - table.b)
    table.loc[0] = 1e9 + 1, 1e9  # They are equal in float32.
    saved = fitted.save(model, tmp_path / "model", [table])
    assert doubt in (saved / pipeline.MANIFEST_FILE).read_text()
    assert (saved / pipeline.FALLBACK_FILE).exists() == is_kept
