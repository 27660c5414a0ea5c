"""Keep credentials out of recorded hyperparameters.

The rules are stricter than those for checkpoints. A false match only omits a parameter, and a whole team can read the others.
"""

from __future__ import annotations

import re

from weir.reproducible import credentials

_CAMEL_CASE = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")
_SECRET_NAME = re.compile(
    r"(^|_)(pass(word|wd|phrase)|pwd|secrets?|credentials?|creds|auth|authorization|cookies?|headers|webhook(_url)?|dsn|connection_string"
    r"|(api|access|secret|private|license|account|wandb)_?keys?(_id)?)$"
)
_TOKEN_NAME = re.compile(r"tokens?$")
_TOKENIZER_NAME = re.compile(r"(^|_)(bos|eos|pad|unk|sep|cls|mask|stop|start|end|special)_tokens?$")
_KEY_NAME = re.compile(r"(^|_)(key|pass|pat|sig|signature)$")
_KNOWN_FORM = re.compile(
    r"\b(hf_[A-Za-z0-9]{20,}|gh[pousr]_[A-Za-z0-9]{20,}|github_pat_|glpat-|sk-[\w-]{20,}|xox[abprs]-|(AKIA|ASIA)[A-Z0-9]{16}|AIza[\w-]{30,}"
    r"|eyJ[\w-]{8,}\.[\w-]{8,}\.|wandb_v1_|Bearer \S{8,}|PRIVATE KEY-----|hooks\.slack\.com/)"
    r"|(?i:(password|passwd|pwd|secret|[_\W]token|(api|access|account)[_-]?key)[\"']?\s*[=:]\s*[\"']?[^\s\"'$<]{4,})"
)
_URL_USER = re.compile(r"(?<=://)[^/\s]*@")
_URL_QUERY = re.compile(r"(://[^?#\s]*)[?#]\S*")
_MIN_LENGTH, _MIN_KEY_LENGTH = 8, 16

_withheld: set[str] = set()  # A script may pass a credential on under another name.


def withholds(path: tuple[str, ...], value: object) -> bool:
    """Report whether a value is a credential by its name, or by that of a section that contains it."""
    if isinstance(value, bool):
        return False
    names = [_CAMEL_CASE.sub("_", name).lower().replace("-", "_").replace(".", "_") for name in path if not name.isdigit()]
    is_secret = any(_SECRET_NAME.search(name) for name in names)
    if isinstance(value, str) and not is_secret:
        is_secret = any(_TOKEN_NAME.search(name) and not _TOKENIZER_NAME.search(name) for name in names)
        is_random = len(value) >= _MIN_KEY_LENGTH and any(map(str.isdigit, value))
        is_secret = is_secret or (is_random and any(_KEY_NAME.search(name) for name in names))
    if is_secret and isinstance(value, str) and len(value) >= _MIN_LENGTH:
        _withheld.add(value)
    return is_secret


def clean(text: str) -> str | None:
    """Return a string without the users and queries of its URLs, or None if it still has a credential."""
    text = _URL_QUERY.sub(r"\1", _URL_USER.sub("", text))
    is_known = any(secret in text for secret in (*_withheld, *credentials.known_values()))
    return None if is_known or _KNOWN_FORM.search(text) else text
