"""Write the input of a recording that the first argument names, in the current directory."""

import json
import sys
from pathlib import Path

WEIGHT, BIAS = [[0.5, -1.0, 0.25], [-0.75, 0.5, 1.0]], [0.1, -0.2]


def days():
    """Write more than 64 MiB of rows with 1,024 values, and a second day that changes one of them and adds one."""
    first = [f"{int(i < 8)},i{i},{i % 2}\n" for i in range(16_400)]
    second = ["1,i1,0\n", "1,new,1\n"] * 2
    for name, lines in ("first-day", first), ("second-day", second):
        Path(f"data/{name}.csv").write_text("x,item,label\n" + "".join(lines))


def graph():
    import onnx

    text = f"""<ir_version: 8, opset_import: ["" : 17]>
    linear (float[N, 3] x) => (float[N, 2] probabilities)
    <float[2, 3] weight = {{{", ".join(str(value) for row in WEIGHT for value in row)}}}> {{
        logits = Gemm <transB = 1> (x, weight)
        probabilities = Softmax <axis = 1> (logits)
    }}"""
    onnx.save(onnx.parser.parse_model(text), "imported/linear.onnx")


def weights():
    import numpy as np
    from safetensors.numpy import save_file

    save_file({"out.weight": np.float32(WEIGHT), "out.bias": np.float32(BIAS)}, "imported/module/model.safetensors")


def pickled():
    """Push a classifier without probabilities."""
    import pandas as pd
    import weir
    from sklearn.linear_model import RidgeClassifier

    table = pd.read_csv("data/numbers.csv")
    weir.push(RidgeClassifier().fit(table[["a", "b", "c"]], table["label"]), "pickled")


def berts():
    """Write a classifier with independent labels, and an encoder with a setting of Sentence Transformers."""
    import torch
    import transformers

    words = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "good", "and", "cheap", "late", "again"]
    tokenizer = transformers.BertTokenizer(vocab={word: index for index, word in enumerate(words)})
    sizes = {"hidden_size": 4, "num_hidden_layers": 1, "num_attention_heads": 1, "intermediate_size": 4, "max_position_embeddings": 32}
    labels = {"id2label": {0: "delivery", 1: "price", 2: "quality"}, "problem_type": "multi_label_classification"}
    torch.manual_seed(0)
    for name, kind, settings in ("topics", transformers.BertForSequenceClassification, labels), ("encoder", transformers.BertModel, {}):
        kind(transformers.BertConfig(vocab_size=len(words), initializer_range=0.5, **sizes, **settings)).save_pretrained(f"imported/{name}")
        tokenizer.save_pretrained(f"imported/{name}")
    modules = [("", "Transformer"), ("1_Pooling", "Pooling")]
    files = {
        "modules.json": [
            {"idx": i, "name": str(i), "path": path, "type": f"sentence_transformers.models.{kind}"}
            for i, (path, kind) in enumerate(modules)
        ],
        "1_Pooling/config.json": {"word_embedding_dimension": 4, "pooling_mode_mean_tokens": True},
        "config_sentence_transformers.json": {"truncate_dim": 2},
    }
    Path("imported/encoder/1_Pooling").mkdir(exist_ok=True)
    for name, content in files.items():
        Path("imported/encoder", name).write_text(json.dumps(content))


{write.__name__: write for write in (days, graph, weights, pickled, berts)}[sys.argv[1]]()
