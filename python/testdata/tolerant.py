"""A large loop that tolerates failures."""

import weir


@weir.operator
def double(n: int) -> int:
    if n % 500 == 7:
        raise ValueError(f"bad {n}")
    return n * 2


@weir.workflow
def tolerant(limit: str = "0.3%"):
    with weir.each(range(1100), max_failures=limit) as loop:
        doubled = double(loop.item)
    return {"doubled": doubled, "failed": loop.failures("each"), "reasons": loop.failures("reasons")}


if __name__ == "__main__":
    results = tolerant.run()
    print(results["doubled"][6:9], results["failed"], results["reasons"][0])
    try:
        tolerant.run(limit="0.2%")
    except ValueError as error:
        print(error)
