import base64
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import weir


class Frame:  # a stand-in for a pandas data frame
    columns = ["rooms", "city"]

    def __getitem__(self, name):
        return {"rooms": [3, float("nan")], "city": ["Rome", None]}[name]


class Scalar:  # a stand-in for a NumPy scalar
    def tolist(self):
        return True


INPUTS = {"inputs": [{"name": "city", "parameters": {"kind": "category"}}, {"name": "tags", "parameters": {"kind": "list"}}]}


def tensor(name, shape, datatype, data):
    return {"name": name, "shape": shape, "datatype": datatype, "data": data}


def prediction(outputs):
    return {"model_name": "flats", "model_version": "2", "parameters": {"digest": "d2", "unknown_categories": "city"}, "outputs": outputs}


def scripted(gateway, *responses):
    """Return a client whose gateway sends the given responses in turn, and the list in which it records the requests."""
    requests = []

    def respond(path, headers, body):
        requests.append((path, headers["Weir-Key"], body))
        return responses[len(requests) - 1]

    return weir.Client(gateway(respond)), requests


def test_prediction_is_retried_and_gets_feedback(gateway):
    client, requests = scripted(
        gateway,
        (200, INPUTS),
        None,  # The gateway crashes.
        (429, {"error": "later"}),
        (200, prediction([tensor("probabilities", [2, 2], "FP32", [0.5, 0.5, 0.25, 0.75])])),
        (200, {"outputs": [{"name": "label"}, {"name": "probabilities", "parameters": {"classes": ["no", "yes"]}}]}),
        (200, {}),
    )
    with client:
        answer = client.predict("flats@2", Frame(), key="user-1")
        assert answer["probabilities"] == [[0.5, 0.5], [0.25, 0.75]]
        assert answer.probability("yes") == [0.5, 0.75]
        assert (str(answer.version), answer.digest, answer.unknown_categories) == ("2", "d2", "city")
        client.feedback(answer, sold=Scalar())
    inputs = [tensor("rooms", [2], "FP64", [3, None]), tensor("city", [2], "BYTES", ["Rome", None])]
    infer = ("/v2/models/flats/versions/2/infer", "user-1", {"inputs": inputs})
    assert requests == [
        ("/v2/models/flats/versions/2", None, None),
        infer,
        infer,
        infer,
        ("/v2/models/flats/versions/sha256-d2", None, None),
        ("/v2/models/flats/feedback", None, [{"prediction": "EXq", "values": {"sold": True}}]),
    ]


@pytest.mark.parametrize(
    ("records", "inputs"),
    [
        (
            [{"rooms": 3, "at": [0.5, 1]}, {"rooms": 4, "at": [1, 2]}],
            [tensor("rooms", [2], "FP64", [3, 4]), tensor("at", [2, 2], "FP64", [[0.5, 1], [1, 2]])],
        ),
        (
            {"city": "Rome", "rooms": Scalar(), "tags": ["old", "quiet"]},
            [tensor("city", [1], "BYTES", ["Rome"]), tensor("rooms", [1], "FP64", [True]), tensor("tags", [1], "BYTES", ["old|quiet"])],
        ),
        ({"city": ["Rome", "Oslo"], "rooms": 3}, [tensor("city", [2], "BYTES", ["Rome", "Oslo"]), tensor("rooms", [1], "FP64", [3])]),
    ],
)
def test_records_are_encoded_and_metadata_is_cached(gateway, records, inputs):
    labels = prediction([tensor("label", [2], "BYTES", ["no", "yes"])])
    client, requests = scripted(gateway, (200, INPUTS), (200, labels), (200, labels))
    for _ in range(2):
        assert client.predict("flats", records)["label"] == ["no", "yes"]
    infer = ("/v2/models/flats/infer", None, {"inputs": inputs})
    assert requests == [("/v2/models/flats", None, None), infer, infer]


def test_invalid_requests_are_refused(gateway):
    client, requests = scripted(gateway, (200, INPUTS), (400, {"error": "no records"}))
    with pytest.raises(ValueError):
        client.predict("flats", {"city": ["Rome"], "rooms": 3, "tags": ["old"]})
    with pytest.raises(ValueError):
        client.predict("flats", {"rooms": 3}, exclude=["a"])
    with pytest.raises(weir.Refused, match="^no records$") as refused:
        client.predict("flats", {"rooms": []})
    assert str(refused.value.code) == "400"
    assert requests[1:] == [("/v2/models/flats/infer", None, {"inputs": [tensor("rooms", [0], "FP64", [])]})]


def test_client_is_thread_safe(gateway):
    both_in_flight = threading.Barrier(2)

    def respond(_path, _headers, body):
        both_in_flight.wait()
        return 200, prediction(body["inputs"])

    with weir.Client(gateway(respond), timeout=60) as client, ThreadPoolExecutor(2) as threads:
        assert list(threads.map(lambda rooms: client.predict("flats", {"rooms": rooms})["rooms"], [1, 2])) == [[1], [2]]


def test_paths_are_read_only_for_file_inputs(gateway):
    def respond(path, _headers, body):
        if body is None:  # The model's name is the kind of its input.
            return 200, {"inputs": [{"name": "x", "parameters": {"kind": Path(path).name}}]}
        return 200, prediction(body["inputs"])

    client, file = weir.Client(gateway(respond)), Path("cat.jpg")
    file.write_bytes(b"pixels")

    for records in file, [file], {"x": [file]}, [{"x": file}]:
        assert list(client.predict("file", records).values()) == [[base64.b64encode(file.read_bytes()).decode()]], records
    assert client.predict("text", {"x": file})["x"] == ["cat.jpg"]
    with pytest.raises(TypeError):
        client.predict("raw_text", [file])
