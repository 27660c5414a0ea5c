import os
import sys

import weir

os.chdir(sys.argv[1])
run = weir.submit("flow/flow.yaml", settings={"count.code": "lib", "count.environment.DATA": "2.csv"})
print(run.wait(quiet=True)["count.value"])
print(run.retry(settings={"count.environment.DATA": "3.csv"}).wait(quiet=True)["count.value"])
