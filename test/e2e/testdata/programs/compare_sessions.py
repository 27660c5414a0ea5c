import sys

import torch
import weir

from model import Sessions

records = [{"items": "phone3|book1|phone7|lamp2"}, {"items": ["phone4", "gadget"]}]
net = weir.load(Sessions, sys.argv[1])
with weir.records(records):
    here = torch.softmax(net(weir.features(sys.argv[1], records)), 1)
there = weir.predict("sessions", records)
print(there["label"], torch.allclose(here, torch.tensor(there["probabilities"]), atol=1e-4))
