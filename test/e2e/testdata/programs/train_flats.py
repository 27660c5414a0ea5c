import sys
from pathlib import Path

import weir

with Path("flats.csv").open("w") as table:
    print("rooms,area,price", file=table)
    for i in range(400):
        print(f"{i % 5 + 1},{i % 37 + 20},{(i % 5 + 1) * 20 + (i % 37) * 3}", file=table)

run = weir.train("flats.csv", label="price", epochs=20, batch=16, name="flats").wait(quiet=True)
print(sorted(name for name in run if name.startswith("evaluate.r")), run.get("deploy.name"))
print(weir.deploy(run, "rent"), len(weir.predict("rent", {"rooms": [2, 3], "area": [40, 50]})["prediction"]))
print(weir.push(sys.argv[1], "linear"), weir.models("linear")[0]["version"])
print(weir.init("first", "flats.csv", label="price", settings={"train.epochs": 3}).read_text().count("epochs: 3\n"))

for wrong in [
    lambda: weir.submit(["flats.csv"]),
    lambda: weir.train("flat.csv"),
    lambda: weir.train("flats.csv", lable="price"),
    lambda: weir.train("flats.csv", label="prize"),
    lambda: weir.submit("first/workflow.yaml", settings={"epochs": 3}),
    lambda: weir.submit("first/workflow.yaml", settings={"train.epoch": 3}),
    lambda: weir.deploy("nothing"),
]:
    try:
        wrong()
    except Exception as error:
        print(type(error).__name__, str(error).splitlines()[0])
