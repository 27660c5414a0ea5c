import os
import pathlib
import sys

import pandas
from weir import fitted


class Flawed:
    def predict(self, table):
        flaw, is_odd = os.environ.get("FLAW"), table.x.isna().any() or not table.city.str.startswith("secret").all()
        print(table.city.tolist(), flush=True)
        if flaw == "raises" or (flaw == "strict" and is_odd) or (flaw == "one column" and table.city.isna().any()):
            raise RuntimeError(table.city.tolist())
        if flaw == "exits":
            os._exit(3)
        return table.x + {
            "batch": len(table) > 1,
            "null": table.x.isna().any(),
            "one column": table.x.isna().any(),
            "unseen": table.city.str.contains("unseen").any(),
        }.get(flaw, 0)


fitted.save(Flawed(), pathlib.Path(sys.argv[1]), [pandas.DataFrame({"x": [1.5, 2.5], "city": ["secret1", "secret2"]})], ["x", "city"])
