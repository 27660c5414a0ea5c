"""A custom loop."""

import sys

import numpy as np
import weir

store = weir.kv()
store.init("weights", np.zeros(2))
store.set_optimizer("sgd", learning_rate=0.1)
for step in store.steps(10 * int(sys.argv[1])):
    store.push("weights", store.pull("weights") - [1, step])
np.save("model.npy", store.pull("weights"))
