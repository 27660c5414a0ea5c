import json
import os
from pathlib import Path

import tool

Path(os.environ["WEIR_OUTPUTS"]).write_text(json.dumps({"version": tool.VERSION}))
