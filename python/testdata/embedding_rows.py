import json
import sys

from weir._task import rowhash

keys = [rowhash.key("city", text.strip() or None) for text in json.load(sys.stdin)]
print(json.dumps([[key, rowhash.initial(key, 6, 1 << 40 | 7)] for key in keys]))
