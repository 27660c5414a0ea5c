"""Check the requests that the arguments of a Cluster produce."""

from unittest import mock

import weir


class Sent(Exception):
    pass


def request(method, *args, **kwargs):
    """Return the body of the request that a method of Cluster makes."""

    def call(_method, path, body=None, **_query):
        if path == "/workflows/needs":
            return {"workflows": [], "files": [], "code": []}
        if path == "/files/find":
            return {"missing": []}
        raise Sent(body)

    cluster = weir.Cluster("127.0.0.1:1")
    with mock.patch.object(cluster, "call", call):
        try:
            getattr(cluster, method)(*args, **kwargs)
        except Sent as sent:
            return sent.args[0]
    raise AssertionError("no request was sent")


class Plain:
    def forward(self): ...


class WithLearningRate(Plain):
    def __init__(self, learning_rate): ...


def test_train():
    for args in ["clicks@1"], [Plain, "clicks@1"]:
        assert request("train", *args, learning_rate=0.5)["settings"] == {"train.optimizer.rate": 0.5}


def test_constructor_keeps_its_learning_rate():
    optimizer = {"train.optimizer.learning_rate": 0.1}
    settings = request("train", WithLearningRate, "clicks@1", learning_rate=0.5, settings=optimizer)["settings"]
    assert settings == {**optimizer, "train.model.arguments": {"learning_rate": 0.5}}


def test_submit():
    assert request("submit", "name: a\n", from_run=7)["like"] == "7"


def test_workflow_keeps_its_from_run_input():
    body = request("submit", "inputs:\n  from_run: {type: integer}\n", from_run=7)
    assert (body["inputs"], body["like"]) == ({"from_run": 7}, "")
