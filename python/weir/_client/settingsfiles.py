"""Refuse a settings file that holds a credential, by the same rules as client/settingsfiles.go."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path, PurePosixPath

from weir.errors import Invalid

MAX_CREDENTIAL_BYTES = 32 << 10  # Larger files are not searched.
TOKEN = (
    r"hf_[A-Za-z0-9]{30,}|gh[pousr]_[A-Za-z0-9]{30,}|github_pat_\w{40,}|glpat-[\w-]{20,}|"
    r"sk-[A-Za-z0-9]{32,}|sk-(?:proj|ant|svcacct)-[\w-]{32,}|xox[bp]-[0-9]{8,}-[\w-]{20,}|AKIA[A-Z0-9]{16}|"
    r"[a-z2-7]{32}\.[a-z2-7]{8}\.[a-z2-7]{26}\b"
)
SETTINGS_FILE = re.compile(r"(?i)\.(ya?ml|json|toml|ini|cfg|conf|properties)$")
INSTALLED_PATH = re.compile(r"(^|/)(site-packages|node_modules)/")
SETTINGS_NAME = re.compile(r"(?i)config|settings")
# The lookbehinds keep the search of a long word linear.
NAMED_VALUE = re.compile(
    r"(?ai)(?<![\w.-])([\w.-]*(?:token|password|passwd|pwd|passphrase|secret|(?:api|access|secret|private|wandb)[_-]?key))"
    r"""["']?[ \t]*[=:][ \t]*["']?([^\s"',;]+)"""
)
ANY_KEY = re.compile(r"""(?a)(?<![\w.-])([\w.-]+)["']?[ \t]*[=:][ \t]*["']?[^\s"']*\Z""")
KNOWN_TOKEN = re.compile(rf"(?a)\b(?:{TOKEN})")
URL_PASSWORD = re.compile(r"""(?a)://[^/\s:@"']*:([^/\s@"']+)@(?!sha256:)""")
PASSWORD_KEY = re.compile(r"(?i)(pass(word|wd|phrase)|pwd)$")
ORDINARY_TOKEN = re.compile(
    r"(?i)(^|[^a-z])(bos|eos|pad|unk|sep|cls|mask|stop|start|end|special|placeholder|page|next|continuation)[_-]?token"
)
PLACEHOLDER = re.compile(
    r"(?i)your|example|change[_-]?(me|it|this)|placeholder|dummy|redacted|replace|xxxx|\*\*\*|\.\.\.|^(my|test|secret|password|[0-9_-])+$"
)
REFERENCE = re.compile(r"^[$<%!*&/.~]|[(\[{]|://|^arn:|^[A-Z][A-Z0-9]*(_[A-Z0-9]+)+$|\.(json|txt|pem|key|ya?ml)$")
SECRET_NAME = re.compile(r"(?i)(^|[-_./:])(password|secret|credential)s?($|[-_./:])")
VALUE_WORD = re.compile(r"[^-_./:]+")
DIGIT = re.compile(r"[0-9]")
MIN_LENGTH, MIN_MIXED_WORD, MIN_PLAIN_WORD = 8, 12, 24


def check_among_data(root: Path, name: str) -> None:
    """Like `check`, for a file among data, where most JSON files hold records."""
    path = PurePosixPath(name)
    if path.suffix.lower() != ".json" or SETTINGS_NAME.search(path.name):
        check(root, name)


def check(root: Path, name: str) -> None:
    """Raise if a path below `root` is a settings file with a credential. The message omits the value."""
    if not SETTINGS_FILE.search(name) or INSTALLED_PATH.search(name):
        return
    path = root / name
    try:
        if not path.is_file() or path.stat().st_size > MAX_CREDENTIAL_BYTES:
            return
        text = path.read_bytes().decode("latin-1")
    except OSError:  # The upload reports the files that it cannot read.
        return
    start, key = _find_credential(text)
    if start < 0:
        return
    subject = f"the value of {key}" if key and not KNOWN_TOKEN.search(key) else "a value"
    line = 1 + text.count("\n", 0, start)
    raise Invalid(
        400,
        f"{path}:{line}: {subject} is a credential, and the whole team could read its upload; remove it from the file, "
        "store it with 'weir secret set NAME', list NAME under the step's 'secrets', and read the environment variable NAME",
    )


def _find_credential(text: str) -> tuple[int, str]:
    """Return the position of a credential, or -1, and its key if it has one."""
    matches = list(NAMED_VALUE.finditer(text))
    counts = Counter(match[1] for match in matches)
    for match in matches:
        key, value = match.groups()
        is_id = counts[key] > 1 and key.lower().endswith("token")  # Some datasets identify their records by a token.
        if not is_id and not ORDINARY_TOKEN.search(key) and _looks_real(value, is_password=bool(PASSWORD_KEY.search(key))):
            return match.start(), key
    for match in KNOWN_TOKEN.finditer(text):
        if not PLACEHOLDER.search(match[0]):
            return match.start(), _key_before(text[: match.start()])
    for match in URL_PASSWORD.finditer(text):
        if _looks_real(match[1], is_password=True):
            return match.start(), _key_before(text[: match.start()])
    return -1, ""


def _key_before(text: str) -> str:
    match = ANY_KEY.search(text)
    return match[1] if match else ""


def _looks_real(value: str, *, is_password: bool) -> bool:
    """Return whether a value looks generated or, for a password, like one that a person has chosen."""
    if len(value) < MIN_LENGTH or PLACEHOLDER.search(value) or REFERENCE.search(value):
        return False
    for word in VALUE_WORD.findall(value):
        if len(word) >= MIN_PLAIN_WORD or (len(word) >= MIN_MIXED_WORD and (is_password or DIGIT.search(word))):
            return True
    return is_password and bool(DIGIT.search(value)) and not SECRET_NAME.search(value)
