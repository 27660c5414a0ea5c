import os
import time

import numpy as np
import weir

store = weir.kv()
store.init("weights", np.zeros(2))
store.set_optimizer("momentum", learning_rate=float(os.environ["RATE"]))
for step in store.steps(int(os.environ["STEPS"])):
    time.sleep(0.002)
    store.push("weights", store.pull("weights") - [1, np.sin(step)])
if store.rank == 0:
    weir.output(error=abs(store.pull("weights")[0] - 1))
