import json
import pathlib
import sys
import warnings

from weir._client import submission

results = []
for name in sys.argv[1:]:
    with warnings.catch_warnings(record=True) as caught:
        paths = submission._find_required(pathlib.Path(name))
    results.append({"paths": [str(path) for path in paths], "warnings": [str(warning.message) for warning in caught]})
print(json.dumps(results))
