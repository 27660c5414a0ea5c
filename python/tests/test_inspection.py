from weir._client.inspection import _metrics_differ


def test_diverge_disregards_the_last_bits_of_the_norm():
    assert not _metrics_differ({"gradient_norm": 3}, {"gradient_norm": 3.0000002})
    assert not _metrics_differ({"gradient_norm": "NaN"}, {"gradient_norm": "NaN"})
    assert _metrics_differ({"gradient_norm": 3}, {"gradient_norm": 3.001})
    assert _metrics_differ({"loss": 3}, {"loss": 3.0000002})
