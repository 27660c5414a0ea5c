import weir
from weir import devcluster, frames


class Cluster:
    def submit(self, spec, inputs):
        print(spec.text)
        raise SystemExit


devcluster.cluster = Cluster


@weir.operator
def fit() -> weir.Model:
    path = frames.temp_directory() / "forest.onnx"
    path.write_bytes(b"weights")
    return path


@weir.workflow
def flow():
    weir.steps.export(model=fit(), name="forest")


flow.run()
