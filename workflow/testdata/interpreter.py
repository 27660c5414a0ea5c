"""Serve the requests of TestGeneratedLoopsInPython, one JSON line each, so that it needs no process per step."""

import json
import os
import sys
import traceback
from pathlib import Path
from typing import Any

from weir._task import call
from weir._workflow import source


def respond(action: str, directory: str, *arguments: str) -> str:
    if action == "yaml":  # the first request for a workflow
        sys.modules.pop("main", None)
        sys.path[:] = PATH
        return str(source.load("main.py:generated", Path(directory)).yaml())
    if action == "local":
        inputs = {name: json.loads(value) for name, value in json.loads(arguments[0]).items()}
        return json.dumps(source.load("main.py:generated", Path(directory)).run(**inputs)["got"])
    outputs = Path(directory, "outputs.json")
    outputs.write_text("")
    os.environ["WEIR_OUTPUTS"] = str(outputs)
    call.call(source.load(arguments[0], Path(directory)), arguments[1:])
    return outputs.read_text()


PATH = list(sys.path)
for line in sys.stdin:
    response: dict[str, Any]
    try:
        response = {"result": respond(*json.loads(line))}
    except Exception:
        response = {"error": traceback.format_exc()}
    print(json.dumps(response), flush=True)
