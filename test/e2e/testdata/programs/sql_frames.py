"""The test appends this to the example of the guide, which defines the workflow totals."""

import pandas
import weir


@weir.operator
def describe(frame: pandas.DataFrame) -> int:
    assert frame["customer"].min() == "000" and str(frame["at"].dt.tz) == "UTC", frame
    return len(frame)


@weir.workflow
def frames(orders: weir.Table):
    return {"records": describe(weir.steps.sql(tables={"t": orders}, query="SELECT * FROM t").table)}


if __name__ == "__main__":
    for workflow in totals, frames:  # noqa: F821
        run = workflow.submit("orders.csv").wait()
        assert run.state == "succeeded", run
