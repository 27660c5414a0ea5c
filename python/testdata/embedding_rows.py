import json
import sys

from weir._task import rowhash

SEED = 1 << 40 | 7
keys = [rowhash.key("city", text.strip() or None) for text in json.load(sys.stdin)]
print(json.dumps([[key, rowhash.uniform(key, 6, SEED), rowhash.normal(key, 41, SEED, variant=2)] for key in keys]))
