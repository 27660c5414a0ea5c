import weir


@weir.operator
def add(a: int, b: int = 1) -> int:
    return a + b


@weir.operator
def total(numbers: list[int]) -> dict[str, float]:
    return {"sum": sum(numbers), "mean": sum(numbers) / len(numbers)}


@weir.workflow
def twice(a: int):
    return add(add(a))


@weir.workflow
def sums(a: int = 1, names: str = "x"):
    start = twice(a)
    with weir.each(b=[5, 3, 4], c=[0, 1]) as turn:
        found = add(start, turn.b)
        other = add(found, turn.c)
    least = turn.lowest(other)
    all_ = total(other)
    with weir.when((all_["sum"] > 40) & ~(all_["mean"] == 0)):
        big = add(least(other), least(turn.b))
    with weir.when(all_["sum"] <= 40):
        small = add(big)  # always skipped: either by its condition, or because big was skipped
        add(small)
    return {"least": least(turn.b), "big": big, "small": small, "all": other}
