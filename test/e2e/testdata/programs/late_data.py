import pathlib

import weir

cluster = weir.Cluster()


def add(day: int, amount: int) -> str:
    pathlib.Path("day.csv").write_text(f"day,amount\n2025-03-0{day},{amount}\n")
    return cluster.add_data("sales", "day.csv", f"{day}.csv", append=True)


add(1, 10)
schedule = cluster.add_schedule("sales.yaml")
schedule.pause()
schedule.backfill("2025-03-03", "2025-03-04")
assert schedule.wait_for_backfill().failed == 1
assert add(3, 30) == "sales@2"
cluster.run(2).retry(inputs={"sales": "sales@latest"}).wait()
add(1, 11)
reasons = [interval.outdated for interval in schedule.intervals(last="2025-03-04")]
assert reasons == ["", "sales@1 is now @3: 1.csv was replaced"], reasons
assert [interval.run for interval in schedule.backfill(outdated=True, dry_run=True).outdated] == [1]
schedule.backfill(outdated=True)
assert schedule.wait_for_backfill().succeeded == 1
assert schedule.backfill(outdated=True).total == 0
assert cluster.run(2).retry(inputs={"sales": "day.csv", "least": 0}).wait().state == "succeeded"
