import os
import pathlib

import weir

directory = pathlib.Path(os.environ["WEIR_CHECKPOINTS"])
print(sorted(path.name for path in directory.iterdir()), os.environ.get("WEIR_COMMITTED_STEP"))
(directory / os.environ["RANK"]).touch()
weir.checkpoint().commit(3)
raise SystemExit(4)
