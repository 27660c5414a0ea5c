import numpy
import pytest
from weir import frames


@pytest.mark.filterwarnings("error:.*float_precision")
def test_floats_are_read_exactly(tmp_path):
    random = numpy.random.default_rng(1)
    values = (random.normal(size=2000) * 10.0 ** random.integers(-300, 300, size=2000)).tolist()
    path = tmp_path / "values.csv"
    path.write_text("\n".join(["value", *map(repr, values)]))
    assert frames.read(path)["value"].tolist() == values
