"""Runs the examples of a page as notebook cells, and prints whether the first model is accurate enough."""

import re
import sys
from pathlib import Path

import nbformat.v4 as notebook
from nbclient import NotebookClient

BEFORE = """
import random
with open("flats.csv", "w") as file:
    print("rooms,area,price", file=file)
    for _ in range(600):
        rooms, area = random.randint(1, 5), random.randint(20, 120)
        print(f"{rooms},{area},{rooms * 20 + area * 3 + random.gauss(0, 5):.1f}", file=file)

def train(step): return 1 / (step + 1)          # for the script that is a step
def accuracy(): return 0.5
"""
AFTER = "print(table.price.corr(pandas.Series(predictions)) > 0.9)"

page = Path(sys.argv[1]).read_text("utf-8")
examples = re.findall(r"^```python\n(.*?)^```", page, re.MULTILINE | re.DOTALL)
if len(examples) < 5:
    sys.exit(f"{sys.argv[1]} has {len(examples)} examples")
cells = [notebook.new_code_cell(text) for text in (BEFORE, *examples, AFTER)]
NotebookClient(notebook.new_notebook(cells=cells), timeout=None, kernel_name="python3").execute()
print(cells[-1].outputs[0].text, end="")
