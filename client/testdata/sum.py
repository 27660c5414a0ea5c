import weir

print("not a part of the workflow")


@weir.operator
def add(a: int, b: int = 2) -> int:
    return a + b


@weir.workflow
def sums(a: int = 1):
    first = add(a)
    add(first)


@weir.workflow
def wrong(a: int = 1):
    weir.steps.export(model=add(a), name="/")
