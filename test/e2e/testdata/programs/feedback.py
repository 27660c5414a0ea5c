import math
import sys
import time

import weir

with weir.Client(sys.argv[1]) as client:
    response = client.predict("churn", {"plan": ["pro", "basic"], "age": [20, 20]}, request_id="from-python", explain=True)
    assert response["label"] == ["left", "stayed"] and response.classes == ["stayed", "left"], response
    for p, bias, values in zip(
        response.probability(response.explained_classes[0]), response["bias"], response.contributions(), strict=False
    ):
        assert abs(math.log(p / (1 - p)) - bias - sum(values.values())) < 1e-4, response
    client.feedback(response, label="stayed", record=1, spent=3.5)
if sys.argv[2] == "true":
    deadline = time.monotonic() + 120
    while "mean_spent" not in (rows := weir.Cluster().live_accuracy("churn"))[0] and time.monotonic() < deadline:
        time.sleep(1)
    assert rows[0]["mean_spent"] == 3.5 and rows[0]["accuracy"] > 0.9 > rows[1]["accuracy"], rows
