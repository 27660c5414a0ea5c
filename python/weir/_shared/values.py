"""Convert dates, enums and dataclasses to JSON, and back as an annotation specifies. Start with `encode` and `decode`."""

from __future__ import annotations

import dataclasses
import datetime as dt
import enum
import json
import re
import types
import typing
from collections.abc import Mapping
from typing import Any, Union

_TIME_FORMS = {
    dt.datetime: "a date and time such as 2026-03-01T03:00:00+01:00",
    dt.date: "a date such as 2026-03-01",
    dt.time: "a time such as 03:00:00",
}


def encode(value: Any) -> Any:
    """Return a value with JSON types in place of its dates, enums, dataclasses and NumPy values."""
    if isinstance(value, enum.Enum):
        return encode(value.value)
    if isinstance(value, (dt.date, dt.time)):
        return value.isoformat()
    if isinstance(value, dt.timedelta):
        return value.total_seconds()
    if is_record(value):
        return {name: encode(item) for name, item in members(value).items()}
    if isinstance(value, Mapping):
        return {encode(name) if isinstance(name, (enum.Enum, dt.date)) else name: encode(item) for name, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [encode(item) for item in value]
    return encode(value.tolist()) if hasattr(value, "tolist") and not hasattr(value, "to_csv") else value


def decode(annotation: Any, value: Any) -> Any:
    """Return a JSON value as an instance of an annotation. Raise ValueError if it is none."""
    if value is None:  # Loops yield None for skipped and failed iterations.
        return None
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin in (Union, types.UnionType):
        return decode(without_none(annotation), value) if without_none(annotation) is not annotation else value
    if origin is typing.Annotated:
        return decode(arguments[0], value)
    if origin is not None:
        return _decode_collection(origin, arguments, value)
    if annotation is tuple and isinstance(value, list):
        return tuple(value)
    if annotation in _TIME_FORMS:
        return _decode_time(annotation, value)
    if annotation is dt.timedelta:
        return dt.timedelta(seconds=_expect((int, float), "a number of seconds", value))
    if annotation is float and (type(value) is int or value in ("NaN", "Infinity", "-Infinity")):
        return float(value)
    if is_enum(annotation):
        return _decode_enum(annotation, value)
    return _decode_record(annotation, value) if dataclasses.is_dataclass(annotation) else value


def needs_decoding(annotation: Any) -> bool:
    """Report whether an annotation contains a type that JSON lacks and `decode` restores."""
    if arguments := typing.get_args(annotation):
        return any(map(needs_decoding, arguments))
    return isinstance(annotation, type) and (
        annotation in _TIME_FORMS or annotation is dt.timedelta or is_enum(annotation) or dataclasses.is_dataclass(annotation)
    )


def is_altered(annotation: Any) -> bool:
    """Report whether JSON alters values of an annotation: tuples, keys that are not strings, or floats in a collection."""
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    is_collection = isinstance(origin, type) and origin is not types.UnionType
    if origin is tuple or (is_collection and issubclass(origin, Mapping) and arguments and _bare(arguments[0]) not in (str, Any)):
        return True
    return any((is_collection and _bare(argument) is float) or is_altered(argument) for argument in arguments)


def is_assignable(expected: Any, got: Any) -> bool:
    """Report whether values of the annotation `got` can be decoded as `expected`. It is true if only the value can tell."""
    expected, got = _bare(expected), _bare(got)
    if not (needs_decoding(expected) and needs_decoding(got)):
        return True
    wanted, given = ([item for item in typing.get_args(annotation) if item is not ...] for annotation in (expected, got))
    if wanted or given:
        return len(wanted) != len(given) or all(map(is_assignable, wanted, given))
    return expected is got or (dataclasses.is_dataclass(expected) and expected in got.__mro__)


def _bare(annotation: Any) -> Any:
    """Return an annotation without `| None` and `Annotated`."""
    annotation = without_none(annotation)
    return _bare(typing.get_args(annotation)[0]) if typing.get_origin(annotation) is typing.Annotated else annotation


def without_none(annotation: Any) -> Any:
    """Return X for `X | None`, and any other annotation unchanged."""
    rest = [argument for argument in typing.get_args(annotation) if argument is not type(None)]
    return rest[0] if typing.get_origin(annotation) in (Union, types.UnionType) and len(rest) == 1 else annotation


def is_enum(annotation: Any) -> bool:
    return isinstance(annotation, enum.EnumMeta)


def is_record(value: Any) -> bool:
    """Report whether a value is an instance of a dataclass."""
    return dataclasses.is_dataclass(value) and not isinstance(value, type)


def fields(record_type: Any) -> dict[str, Any]:
    """Return the annotations of the fields that a dataclass's constructor takes."""
    hints = typing.get_type_hints(record_type)
    return {field.name: hints[field.name] for field in dataclasses.fields(record_type) if field.init}


def members(record: Any) -> dict[str, Any]:
    """Return the values that construct an instance of a dataclass."""
    return {field.name: getattr(record, field.name) for field in dataclasses.fields(record) if field.init}


def _expect(expected: Any, description: str, value: Any) -> Any:
    if not isinstance(value, expected):
        raise ValueError(f"expected {description}, got {value!r}")
    return value


def _decode_collection(origin: Any, arguments: tuple[Any, ...], value: Any) -> Any:
    if not isinstance(origin, type) or not arguments:
        return value
    if issubclass(origin, Mapping):
        items = _expect(dict, "a dictionary", value).items()
        return {_decode_key(arguments[0], name): decode(arguments[1], item) for name, item in items}
    items = _expect(list, "a list", value)
    if origin is not tuple:
        return [decode(arguments[0], item) for item in items]
    positions = arguments[:1] * len(items) if arguments[-1] is ... else arguments
    if len(positions) != len(items):
        raise ValueError(f"expected {len(positions)} items, got {value!r}")
    return tuple(map(decode, positions, items))


def _decode_key(annotation: Any, name: Any) -> Any:
    """Return a key of a JSON object, which is a string, as an instance of an annotation."""
    bare = _bare(annotation)
    choices = typing.get_args(bare) if typing.get_origin(bare) in (Union, types.UnionType, typing.Literal) else (bare,)
    expected = {choice if isinstance(choice, type) else type(choice) for choice in choices}
    if not isinstance(name, str) or not expected <= {int, float, bool, dt.timedelta, type(None)}:
        return decode(annotation, name)
    try:
        return decode(annotation, json.loads(name))
    except ValueError:
        raise ValueError(f"expected a key of type {getattr(bare, '__name__', bare)}, got {name!r}") from None


def _decode_time(time_type: Any, value: Any) -> Any:
    decoded = _parse_time(time_type, value)
    if decoded is None or (time_type is dt.datetime and _parse_time(dt.date, value)):  # A date would become a naive midnight.
        raise ValueError(f"expected {_TIME_FORMS[time_type]}, got {value!r}")
    return decoded


def _parse_time(time_type: Any, value: Any) -> Any:
    try:
        return time_type.fromisoformat(re.sub("Z$", "+00:00", value))  # Python 3.10 does not read the Z.
    except (TypeError, ValueError):
        return None


def _decode_enum(enum_type: Any, value: Any) -> Any:
    for member in enum_type:
        if value in (encode(member), str(encode(member))):  # The keys of a JSON object are strings.
            return member
    try:
        return enum_type(value)  # for example, a combination of flags
    except ValueError:
        choices = ", ".join(repr(encode(member)) for member in enum_type)
        raise ValueError(f"expected a value of {enum_type.__name__} ({choices}), got {value!r}") from None


def _decode_record(record_type: Any, value: Any) -> Any:
    known = fields(record_type)
    arguments = {}
    for name, item in _expect(dict, f"a dictionary with the fields of {record_type.__name__}", value).items():
        if name not in known:
            raise ValueError(f"{record_type.__name__} has no field {name!r} (available: {', '.join(known)})")
        try:
            arguments[name] = decode(known[name], item)
        except ValueError as error:
            raise ValueError(f"{name}: {error}") from None
    try:
        return record_type(**arguments)
    except TypeError as error:  # A field is missing.
        raise ValueError(str(error)) from None
