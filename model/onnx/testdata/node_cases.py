"""Prints test cases for ONNX operators, one JSON object per line: python node_cases.py SEED OPERATOR...

The cases are the ONNX standard's node tests, variants of them with other types, constant inputs and extreme values, and
random attributes for operators that the standard barely covers. Each case lists its acceptable results.
"""

import base64
import contextlib
import itertools
import json
import sys
import warnings
from collections.abc import Iterator
from typing import Any

import numpy as np
import onnx
import onnxruntime
from numpy.typing import NDArray
from onnx import TensorProto, helper, numpy_helper
from onnx.backend.test.case.node import collect_testcases
from onnx.reference import ReferenceEvaluator

Array = NDArray[Any]
Case = tuple[str, onnx.ModelProto, list[Array]]

NEWEST_OPSET = 22
ML = "ai.onnx.ml"
OTHER_TYPES = [np.float64, np.int64, np.int32, np.uint8, np.int8]
EXTREME_FLOATS = [np.nan, np.inf, -np.inf, 0.0, -0.0, 1e-40, 0.5, -2.5, 89.0, -104.0, 1e15, -3e38]
# Operators whose second input is data too, and not a shape, an index or a weight.
BINARY = {"Add", "Sub", "Mul", "Div", "Mod", "Pow", "Max", "Min", "Sum", "PRelu", "Concat"}
BINARY |= {"Equal", "Less", "LessOrEqual", "Greater", "GreaterOrEqual"}
# Operators whose first input is a size or a count.
SIZED = {"ConstantOfShape", "Range", "Loop", "If"}
# In these operators, onnxruntime rounds large integers to float64 or clips infinity, so the result of the ONNX
# reference implementation is also accepted.
DISPUTED = ("Reduce", "Pow", "Clip")


def defined_floats(op: str) -> list[float]:
    """Returns the extreme values for which the result of an operator does not depend on the CPU or the order of operations."""
    if op in ("MaxPool", "GlobalMaxPool", "RNN", "GRU", "LSTM"):  # onnxruntime drops some NaNs, depending on their position.
        return [x for x in EXTREME_FLOATS if abs(x) < 1e30]
    if op.startswith(("Reduce", "Conv", "Gemm", "MatMul", "Einsum", "Average", "GlobalAverage")):  # Partial sums overflow.
        return [x for x in EXTREME_FLOATS if x != -3e38]
    return EXTREME_FLOATS


def session(model: onnx.ModelProto) -> onnxruntime.InferenceSession:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    return onnxruntime.InferenceSession(model.SerializeToString(), options)


def encode(message: Any) -> str:
    return base64.b64encode(message.SerializeToString()).decode()


def emit(name: str, model: onnx.ModelProto, inputs: list[Array], results: list[list[Array]]) -> None:
    def tensors(arrays: list[Array]) -> list[str]:
        return [encode(numpy_helper.from_array(np.asarray(a))) for a in arrays]

    print(json.dumps({"name": name, "model": encode(model), "inputs": tensors(inputs), "results": [tensors(r) for r in results]}))


def compare(name: str, model: onnx.ModelProto, inputs: list[Array]) -> None:
    """Emits a case if onnxruntime runs it."""
    feed = {info.name: x for info, x in zip(model.graph.input, inputs, strict=True)}
    try:
        results = [session(model).run(None, feed)]
    except Exception:
        return
    if model.graph.node[0].op_type.startswith(DISPUTED):
        with contextlib.suppress(ValueError, TypeError):  # The reference rejects negative exponents and logarithms of integers.
            results.append(ReferenceEvaluator(model).run(None, feed))
    emit(name, model, inputs, results)


def model_of(nodes: list[onnx.NodeProto], inputs: dict[str, Array], constants: dict[str, Array], opset: int = 19) -> onnx.ModelProto:
    infos = [helper.make_tensor_value_info(n, helper.np_dtype_to_tensor_dtype(x.dtype), x.shape) for n, x in inputs.items()]
    outputs = [helper.make_empty_tensor_value_info(n) for n in nodes[-1].output if n]
    graph = helper.make_graph(nodes, "case", infos, outputs, [numpy_helper.from_array(x, n) for n, x in constants.items()])
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", opset), helper.make_opsetid(ML, 4)], ir_version=10)


def single(op: str, inputs: list[Any], outputs: int = 1, **attributes: Any) -> Case:
    """Returns a case of one node. Inputs that are None are omitted."""
    named = {f"x{i}": np.asarray(x) for i, x in enumerate(inputs) if x is not None}
    names = ["" if x is None else f"x{i}" for i, x in enumerate(inputs)]
    domain = ML if onnx.defs.has(op, ML) else ""
    node = helper.make_node(op, names, [f"y{i}" for i in range(outputs)], domain=domain, **attributes)
    brief = {key: value for key, value in attributes.items() if not key.startswith(("nodes_", "body"))}
    return f"{op} {named['x0'].dtype} {brief}"[:240], model_of([node], named, {}), list(named.values())


def extreme(rng: np.random.Generator, op: str, x: Array) -> Array:
    """Replaces about a third of the values."""
    if x.dtype.kind == "f":
        pool = np.array(defined_floats(op), x.dtype)
    else:
        least, most = np.iinfo(x.dtype).min, np.iinfo(x.dtype).max
        pool = np.array([v for v in (least + 1, most, most - 1, most // 3, 2**53 + 1, -(2**24) - 1, -7, 1) if least <= v <= most], x.dtype)
    return np.where(rng.random(x.shape) < 1 / 3, rng.choice(pool, x.shape), x).astype(x.dtype)


def variants(rng: np.random.Generator, name: str, model: onnx.ModelProto, inputs: list[Array]) -> Iterator[Case]:
    node, opset = model.graph.node[0], max([s.version for s in model.opset_import if s.domain == ""], default=19)
    names = [info.name for info in model.graph.input]

    def case(suffix: str, values: list[Array], constants: int = 0) -> Case:
        if node.op_type == "Pow" and values[0].dtype.kind in "iu":  # Overflow is undefined, and the reference needs exponents >= 0.
            values = [values[0], np.clip(values[1], 0, 3).astype(values[1].dtype)]
        pairs, given = list(zip(names, values, strict=True)), len(values) - constants
        return f"{name}/{suffix}", model_of([node], dict(pairs[:given]), dict(pairs[given:]), opset), values[:given]

    if len(inputs) > 1:
        yield case("constants", inputs, len(inputs) - 1)
    if node.op_type in SIZED or inputs[0].dtype.kind not in "fiu":
        return
    if node.op_type not in ("RNN", "GRU", "LSTM"):  # onnxruntime aborts
        yield case("empty", [inputs[0][:0] if inputs[0].ndim else inputs[0], *inputs[1:]])
    for dtype in [inputs[0].dtype, *(OTHER_TYPES if inputs[0].dtype == np.float32 else [])]:
        values, label = inputs, np.dtype(dtype).name
        if dtype != inputs[0].dtype:
            scale = 1 if dtype == np.float64 else 3
            values = [np.asarray(x * scale).astype(dtype) if x.dtype == np.float32 else x for x in inputs]
            yield case(label, values)
        data = 2 if node.op_type in BINARY else 1
        yield case(f"extreme {label}", [extreme(rng, node.op_type, x) if i < data else x for i, x in enumerate(values)])


def standard(rng: np.random.Generator, operators: set[str]) -> Iterator[Case]:
    """Emits the cases of the standard that use only these operators, and returns their variants."""
    for case in collect_testcases(None):
        model, (inputs, outputs) = case.model, case.data_sets[0]
        if any(node.op_type not in operators for node in model.graph.node):
            continue
        arrays = [numpy_helper.to_array(x) if isinstance(x, TensorProto) else x for x in [*inputs, *outputs]]
        if not all(isinstance(x, np.ndarray | np.generic) for x in arrays):
            continue  # sequences and optionals, which no request can have
        inputs, outputs = [np.asarray(x) for x in arrays[: len(inputs)]], arrays[len(inputs) :]
        for opset in model.opset_import:
            if opset.domain == "":
                opset.version = min(opset.version, NEWEST_OPSET)
        try:
            onnx.shape_inference.infer_shapes(model, strict_mode=True)
        except onnx.shape_inference.InferenceError:
            continue  # The case needs a newer opset.
        if case.name == "test_averagepool_2d_ceil_last_window_starts_on_pad":  # Its result has only four digits.
            yield case.name, model, inputs
        else:
            emit(case.name, model, inputs, [outputs])
        if len(model.graph.node) == 1 and inputs and "expanded" not in case.name and inputs[0].size < 10_000:
            yield from variants(rng, case.name, model, inputs)


def integers(rng: np.random.Generator) -> Iterator[Case]:
    ids = np.array([6057718024147749913, 2**53 + 1, -(2**62) - 5, 2**31, 300, -1])
    for fmod in (0, 1):
        yield single("Mod", [ids, np.array([[1000], [-7]])], fmod=fmod)
    for op in ("Abs", "Neg", "Relu", "Sign"):
        yield single(op, [ids])
    yield single("Pow", [np.array([4, 9, 10]), np.float32(0.5)])
    yield single("Pow", [np.array([3, -3, 2097151]), np.array([39, 39, 3])])
    yield single("Pow", [np.array([1, -1, 5]), np.array([-2, -3, -1])])
    yield single("Pow", [np.float32([-1, 2]), np.array([2**24 + 1, -3])])
    texts = np.array([*map(str, ids), " 12", "+3", "1.9"], object)
    kinds = [TensorProto.INT8, TensorProto.UINT8, TensorProto.INT16, TensorProto.UINT16, TensorProto.INT32, TensorProto.UINT32]
    kinds += [TensorProto.INT64, TensorProto.FLOAT, TensorProto.DOUBLE, TensorProto.BOOL, TensorProto.STRING]
    for x, kind in itertools.product([ids, texts, np.float32([0, 1.5, 99.9]), np.array([True, False])], kinds):
        # The second node shows whether the value has wrapped around inside the graph.
        back = TensorProto.STRING if kind == TensorProto.STRING else TensorProto.INT64
        nodes = [helper.make_node("Cast", ["x"], ["y"], to=kind), helper.make_node("Cast", ["y"], ["z"], to=back)]
        yield f"Cast {x.dtype} to {kind}", model_of(nodes, {"x": x}, {}), [x]
    for op, dtype in itertools.product(["Add", "Sub", "Mul"], [np.int32, np.uint32, np.int16, np.uint8]):
        x = extreme(rng, op, np.arange(24).astype(dtype))
        nodes = [helper.make_node(op, ["x", "c"], ["y"]), helper.make_node("Cast", ["y"], ["z"], to=TensorProto.INT64)]
        yield f"{op} wraps {x.dtype}", model_of(nodes, {"x": x}, {"c": np.array(100, dtype)}), [x]


def networks(rng: np.random.Generator) -> Iterator[Case]:
    def normal(*shape: int) -> Array:
        return rng.normal(size=shape).astype(np.float32)

    def some(low: int, high: int, count: int) -> list[int]:
        return rng.integers(low, high + 1, count).tolist()

    for mode in ["constant", "edge", "reflect", "wrap"] * 10:
        yield single("Pad", [normal(7, 8), some(-2, 2, 4)], mode=mode)
    for op, rank in itertools.product(["Conv", "MaxPool", "AveragePool"] * 20, [1, 2]):
        kernel = some(2, 3, rank)
        window: dict[str, Any] = {"kernel_shape": kernel, "strides": some(1, 3, rank), "dilations": some(1, 2, rank)}
        window |= {"pads": some(0, 1, 2 * rank)} if rng.random() < 0.6 else {"auto_pad": rng.choice(["VALID", "SAME_UPPER", "SAME_LOWER"])}
        x = normal(2, 4, *some(5, 9, rank))
        if op == "Conv":
            yield single(op, [x, normal(6, 2, *kernel), normal(6)], group=2, **window)
        else:
            window |= {"count_include_pad": some(0, 1, 1)[0]} if op == "AveragePool" else {}
            yield single(op, [x], ceil_mode=some(0, 1, 1)[0], **window)
    for op in ("GlobalAveragePool", "GlobalMaxPool"):
        yield single(op, [normal(2, 3, 2, 3, 4)])
    for (op, gates), direction in itertools.product({"RNN": 1, "GRU": 3, "LSTM": 4}.items(), ["forward", "reverse", "bidirectional"]):
        d, lengths = 1 + (direction == "bidirectional"), np.int32([5, 2, 0, 1])
        inputs = [normal(5, 4, 2), normal(d, 3 * gates, 2), normal(d, 3 * gates, 3), normal(d, 6 * gates), lengths, normal(d, 4, 3)]
        yield single(op, inputs, 2 + (op == "LSTM"), hidden_size=3, direction=direction)
    for shape in ([3], [1], [3, 1], [3, 3], [2, 1, 3]):
        yield single("LayerNormalization", [normal(2, 3, 3), normal(*shape), normal(*shape)])
    yield single("Gemm", [normal(3, 2), normal(2, 1), np.float32(2)])
    yield single("Einsum", [normal(1, 2, 3), normal(4, 3, 2)], equation="bij,bjk->bik")
    yield single("Slice", [normal(5), [1], [2**63 - 1], [0], [2**63 - 1]])
    infos = [helper.make_tensor_value_info(*args) for args in [("i", 7, []), ("go", 9, []), ("on", 9, []), ("out", 7, [])]]
    steps = [helper.make_node("Less", ["i", "limit"], ["on"]), helper.make_node("Identity", ["i"], ["out"])]
    body = helper.make_graph(steps, "body", infos[:2], infos[2:], [numpy_helper.from_array(np.array(3), "limit")])
    for count in (0, 2, 2**63 - 1):
        yield single("Loop", [count, True], body=body)


def classical(rng: np.random.Generator) -> Iterator[Case]:
    x = np.vstack([rng.normal(size=(12, 2)), [[-1, -4], [0, 0], [0, -1]]]).astype(np.float32)
    missing = np.vstack([x, np.float32([[np.nan, 1], [np.inf, -np.inf], [1, np.nan]])])
    large = np.array([[2**24 + 1, 10**9 + 1], [-3, 4]])
    for values in (x, missing, large, large.astype(np.float64), large.astype(np.int32)):
        for norm in ("MAX", "L1", "L2"):
            yield single("Normalizer", [values], norm=norm)
        yield single("Scaler", [values], offset=[2.0**24, 1e9], scale=[1.0, 0.5])
        yield single("Binarizer", [values], threshold=0.0)
        yield single("Imputer", [values], imputed_value_floats=[5.0, 6.0], replaced_value_float=np.nan)
        yield single("Imputer", [values], imputed_value_int64s=[5], replaced_value_int64=4)
        yield single("OneHotEncoder", [values], cats_int64s=[0, 4, -3])
        yield single("OneHotEncoder", [values], cats_int64s=[0, 4, 0])
        yield single("LabelEncoder", [values], keys_floats=[0.0, np.nan], values_int64s=[3, 4])
        yield single("LabelEncoder", [values], keys_int64s=[4, 4], values_strings=["a", "b"])
    transforms = ["NONE", "LOGISTIC", "SOFTMAX", "SOFTMAX_ZERO", "PROBIT"]
    for transform, rows in itertools.product(transforms, [1, 2, 3]):
        linear = {"coefficients": rng.normal(size=2 * rows).tolist(), "intercepts": rng.normal(size=rows).tolist()}
        yield single("LinearRegressor", [x], targets=rows, post_transform=transform, **linear)
        yield single("LinearClassifier", [x], 2, classlabels_ints=[4, 7, 9][: max(rows, 2)], post_transform=transform, **linear)
    for _ in range(400):
        yield trees(rng, [missing, missing.astype(np.float64), large][rng.integers(3)], rng.choice(transforms[:3] * 3 + transforms))


def trees(rng: np.random.Generator, x: Array, transform: str) -> Case:
    """Returns a random ensemble. Nodes can be shared, as LightGBM writes categorical splits, or unreachable."""
    outputs, count = int(rng.integers(1, 4)), int(rng.integers(1, 4))
    children = [[(1, 2), (3, 4)], [(2, 1), (2, 3)], [(2, 3), (4, 5)]][rng.choice(3, p=[0.45, 0.45, 0.1])]
    size = max(map(max, children)) + 1
    nodes = list(itertools.product(range(count), range(size)))
    modes = ["BRANCH_LEQ", "BRANCH_LT", "BRANCH_GTE", "BRANCH_GT", "BRANCH_EQ", "BRANCH_NEQ"]
    attributes: dict[str, Any] = {
        "post_transform": transform,
        "nodes_treeids": [tree for tree, _ in nodes],
        "nodes_nodeids": [node for _, node in nodes],
        "nodes_featureids": rng.integers(2, size=len(nodes)).tolist(),
        "nodes_modes": [rng.choice(modes) if node < 2 else "LEAF" for _, node in nodes],
        "nodes_values": rng.choice([0.0, -1.0, 0.5, 2.0**24], len(nodes)).tolist(),
        "nodes_truenodeids": [children[node][0] if node < 2 else 0 for _, node in nodes],
        "nodes_falsenodeids": [children[node][1] if node < 2 else 0 for _, node in nodes],
        "nodes_missing_value_tracks_true": rng.integers(2, size=len(nodes)).tolist(),
    }
    if rng.random() < 0.5:
        attributes["base_values"] = rng.normal(size=rng.choice([outputs, outputs, 2])).tolist()
    sparse = rng.random() < 0.3
    leaves = [(t, n, o) for t, n in nodes if n >= 2 for o in ([int(rng.integers(outputs))] if sparse else range(outputs))]
    kind = rng.choice(["class", "target"])
    attributes |= {f"{kind}_{name}": [leaf[i] for leaf in leaves] for i, name in enumerate(["treeids", "nodeids", "ids"])}
    attributes[f"{kind}_weights"] = rng.uniform(rng.choice([-1, 0]), 1, len(leaves)).tolist()
    if kind == "class":
        return single("TreeEnsembleClassifier", [x], 2, classlabels_int64s=[4, 7, 9][: max(outputs, 2)], **attributes)
    aggregate = rng.choice(["SUM", "AVERAGE", "MIN", "MAX"], p=[0.45, 0.45, 0.05, 0.05])
    return single("TreeEnsembleRegressor", [x], n_targets=outputs, aggregate_function=aggregate, **attributes)


def main() -> None:
    warnings.simplefilter("ignore")
    onnxruntime.set_default_logger_severity(4)
    rng = np.random.default_rng(int(sys.argv[1]))
    for case in itertools.chain(standard(rng, set(sys.argv[2:])), integers(rng), networks(rng), classical(rng)):
        compare(*case)


if __name__ == "__main__":
    main()
