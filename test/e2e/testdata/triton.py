"""Calls a model with 64 inputs through each protocol of the Triton client, and prints a transcript."""

import sys

import numpy as np
import tritonclient.grpc
import tritonclient.http

address, model = sys.argv[1:]
records = np.arange(2 * 64, dtype=np.float32).reshape(2, 64) % 17


def log(call, value):
    print(f"{call}: {value}".replace("\n", " "))


def query_metadata(client):
    """Makes the calls that clients and perf_analyzer make before they predict."""
    for method in "is_server_live", "is_server_ready", "get_server_metadata", "get_model_repository_index":
        log(method, getattr(client, method)())
    for method in "is_model_ready", "get_model_metadata", "get_model_config":
        log(method, getattr(client, method)(model))


def check(result):
    """Returns a summary of the response."""
    labels, probabilities = result.as_numpy("label"), result.as_numpy("probabilities")
    assert labels.shape == (2,) and probabilities.shape == (2, 10), (labels, probabilities)
    assert np.allclose(probabilities.sum(axis=1), 1), probabilities
    names = [label.decode() if isinstance(label, bytes) else label for label in labels]
    return names, probabilities


responses = []

print("== HTTP", tritonclient.__name__)
with tritonclient.http.InferenceServerClient(address) as client:
    query_metadata(client)
    for binary in False, True:
        tensor = tritonclient.http.InferInput("features", records.shape, "FP32")
        tensor.set_data_from_numpy(records, binary_data=binary)
        outputs = [tritonclient.http.InferRequestedOutput(name, binary_data=binary) for name in ("label", "probabilities")]
        responses.append(check(client.infer(model, [tensor], outputs=outputs, request_id="a-1")))
        log("infer, " + ("binary" if binary else "JSON"), responses[-1][0])
    tensor = tritonclient.http.InferInput("features", records.shape, "FP32")
    tensor.set_data_from_numpy(records)
    responses.append(check(client.infer(model, [tensor], request_compression_algorithm="gzip", response_compression_algorithm="deflate")))
    log("infer, compressed", responses[-1][0])
    responses.append(check(client.async_infer(model, [tensor]).get_result()))
    log("async_infer", responses[-1][0])
    stats = client.get_inference_statistics(model)["model_stats"][0]
    log("get_inference_statistics", {key: stats[key] for key in ("name", "inference_count", "execution_count")})
    try:
        client.infer("nobody", [tensor])
    except tritonclient.utils.InferenceServerException as error:
        log("infer, unknown model", error)

print("== gRPC")
with tritonclient.grpc.InferenceServerClient(address) as client:
    query_metadata(client)
    tensor = tritonclient.grpc.InferInput("features", records.shape, "FP32")
    tensor.set_data_from_numpy(records)
    responses.append(check(client.infer(model, [tensor])))
    log("infer", responses[-1][0])
    stats = client.get_inference_statistics(model).model_stats[0]
    log("get_inference_statistics", {"inference_count": stats.inference_count, "execution_count": stats.execution_count})
    try:
        client.infer("nobody", [tensor])
    except tritonclient.utils.InferenceServerException as error:
        log("infer, unknown model", error)

for labels, probabilities in responses:
    assert labels == responses[0][0] and np.array_equal(probabilities, responses[0][1]), "the responses differ"
print(f"all {len(responses)} responses are bit-for-bit equal")
