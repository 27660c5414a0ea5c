from pathlib import Path

import lab

Path("count.txt").write_text(str(len(Path("data/train.csv").read_text().split()) * lab.FACTOR))
