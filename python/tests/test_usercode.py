import sys
import types

from weir._shared import usercode


def test_an_extension_that_is_compiled_at_run_time_is_not_the_users(monkeypatch, tmp_path):
    for name, file in {"cuda_utils": "cuda_utils.cpython-312-x86_64-linux-gnu.so", "settings": "settings.py"}.items():
        module = types.ModuleType(name)
        module.__file__ = str(tmp_path / file)
        monkeypatch.setitem(sys.modules, name, module)
    assert usercode.modules().keys() & {"cuda_utils", "settings"} == {"settings"}
