"""Recognize the library of a fitted model without importing it."""

from __future__ import annotations

import sys
from typing import Any

CONVERTED = ("lightgbm", "sklearn", "xgboost")  # the libraries whose models can be saved in a form other than a pickle


def is_instance(value: Any, module: str, name: str) -> bool:
    """Report whether a value has a class of a library that may not be installed."""
    return module in sys.modules and isinstance(value, getattr(sys.modules[module], name))


def has_own_predict(model: Any) -> bool:
    """Report whether a prediction method is from other code than the converted libraries. No sample proves a conversion then."""
    for name in ("predict", "predict_proba"):
        owner = next((cls for cls in type(model).__mro__ if name in vars(cls)), None)
        if name in getattr(model, "__dict__", ()) or (owner and owner.__module__.partition(".")[0] not in CONVERTED):
            return True
    return False
