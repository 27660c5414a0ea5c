import shutil
from pathlib import Path


def test_model_arguments_are_validated_before_upload(python):
    shutil.copy(Path(__file__).parents[1] / "testdata" / "unguarded.py", "script.py")
    assert python("script.py").splitlines() == [
        "Net.py:Net None WIDTH = 16",
        "Net: missing constructor argument batch; add settings={'train.model.arguments': {'batch': …}}, "
        "because train also has an argument batch",
        "unknown argument 'hiden' for train or Net (did you mean 'hidden'?)",
        "argument hidden: object cannot be sent to workers as JSON; use a number, string, list or dictionary",
        "int: not a model; subclass torch.nn.Module and define forward",
        "model: expected a class, because each worker instantiates it, got an instance of Net; "
        "pass the class and its constructor arguments",
        "unknown argument 'lable' (did you mean 'label'?)",
    ]
