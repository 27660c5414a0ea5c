import weir


@weir.operator(python={"requirements": ["tool<2"]})
def version() -> str:
    import tool

    return tool.VERSION


@weir.workflow
def flow():
    version()


if __name__ == "__main__":
    print(flow.submit().wait()["version.value"])
