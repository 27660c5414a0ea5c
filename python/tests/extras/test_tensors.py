"""Sends arrays of several ranks to a server that echoes them."""

import numpy as np
import weir


def echo(_path, _headers, body):
    if body is None:
        return 200, {"inputs": [{"name": "x", "shape": [-1, -1]}]}
    sent = body["inputs"][0]
    output = {"name": "y", "shape": sent["shape"], "data": np.ravel(sent["data"]).tolist()}
    return 200, {"model_name": "m", "model_version": "1", "outputs": [output]}


def test_client_sends_tensors_of_any_rank(gateway):

    rng = np.random.default_rng(1)
    with weir.Client(gateway(echo)) as client:
        for shape in [(2, 3), (5, 1, 3), (2, 3, 4, 4), (1, 2, 1, 2, 3)]:
            array = rng.normal(size=shape)
            for records in (array, {"x": array}, {"x": array.tolist()}, [{"x": record} for record in array]):
                np.testing.assert_array_equal(np.array(client.predict("m", records)["y"]), array, strict=True)
