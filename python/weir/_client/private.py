"""Find the credential files and the directories of Weir that no upload includes, by the same rules as client/private.go."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

from weir._client import settingsfiles
from weir.errors import Invalid

CREDENTIAL, CLUSTER = "credential", "cluster"  # the reasons of an omitted path in the API
# The entries that together identify a directory of Weir.
WEIR_DIRECTORIES = (
    ("cluster.json", "lock"),
    ("log.db", "votes.db"),
    ("log.db", "secret"),
    ("coordinator.json", "secret"),
    ("~writing",),
    (".weir-private",),
    ("lock", "tasks", "routes"),
    ("ports.json", "files"),
)
SEARCHED_EXTENSIONS = ("", ".pem", ".key", ".json", ".yaml", ".yml", ".txt", ".csv", ".ini", ".cfg", ".conf", ".token", ".secret")
CREDENTIAL_PATH = re.compile(
    r"(^|/)(\.env(\.[^/]+)?|[._]netrc|\.pypirc|\.git-credentials|\.pgpass|\.s3cfg|\.boto|kaggle\.json|"
    r"\.docker/config\.json|[^/]+\.(p12|pfx)|(\.ssh|\.aws|\.azure|\.kube|\.gnupg|\.config/(gcloud|gh|weir))/.+)$"
)
TEMPLATE_PATH = re.compile(r"\.(example|sample|template|dist)$")
CREDENTIAL_CONTENT = re.compile(
    rb'(?m)^-----BEGIN [A-Z ]*PRIVATE KEY|"private_key": *"-----BEGIN|"refresh_token": *"[^"]{20}|'
    rb"^ *client-key-data: *\S{20}|^(?i:aws_secret_access_key) *= *[\w/+]{20}|Access key ID,Secret access key|"
    rb"\A\s*(?:" + settingsfiles.TOKEN.encode() + rb')\S*\s*\Z|\A\{\s*"addresses":[^}]*"token": *"[^"]|"key": *"[^"]+",\s*"certificates":'
)
SETTINGS_PATH = re.compile(
    r"(?i)(^|/)([^/]+\.env|\.envrc|\.npmrc|\.?(secrets?|credentials?)(\.(ya?ml|toml|json|ini|cfg|txt))?|"
    r"[^/]*requirements[^/]*\.(txt|in)|pip\.(conf|ini)|uv\.toml)$"
)
CREDENTIAL_SETTING = re.compile(rb"""(?i)(token|password|passwd|secret|key)["']? *[=:] *["']?[^\s"'$<{=]{8}|://[^/\s:@]+:[^/\s@$<]+@""")
TOKEN_PATH = re.compile(r"(?i)(^|[/._-])(token|secret|password|api[_-]?key)(\.txt)?$")
TOKEN_CONTENT = re.compile(rb"\A\s*[^\s<\[]\S{7,}\s*\Z")


class Finder:
    """Finds the private paths below a directory."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._is_weir: dict[str, bool] = {}

    def find(self, name: str) -> tuple[str, str]:
        """Return a relative path, or the directory of Weir that contains it, and why it is private. Both are empty if it is not."""
        for directory in map(str, reversed(PurePosixPath(name).parents)):
            if self.is_weir_directory(directory):
                return directory, CLUSTER
        path = self._root / name
        if os.path.isdir(path) and self.is_weir_directory(name):  # noqa: PTH112 - Path.is_dir raises for some errors
            return name, CLUSTER
        if os.path.isfile(path) and self._is_credential_file(name):  # noqa: PTH113
            return name, CREDENTIAL
        return "", ""

    def is_weir_directory(self, directory: str) -> bool:
        if directory not in self._is_weir:
            path = self._root / directory
            self._is_weir[directory] = any(all(os.path.lexists(path / name) for name in names) for names in WEIR_DIRECTORIES)
        return self._is_weir[directory]

    def _is_credential_file(self, name: str) -> bool:
        if CREDENTIAL_PATH.search(name) and not TEMPLATE_PATH.search(name):
            return True
        path = self._root / name
        is_settings = bool(SETTINGS_PATH.search(name))
        is_searched = is_settings or path.name.startswith(".") or path.suffix in SEARCHED_EXTENSIONS
        try:
            if not is_searched or path.stat().st_size > settingsfiles.MAX_CREDENTIAL_BYTES:
                return False
            content = path.read_bytes()
        except OSError:  # The upload reports the files that it cannot read.
            return False
        return bool(
            CREDENTIAL_CONTENT.search(content)
            or (is_settings and CREDENTIAL_SETTING.search(content))
            or (TOKEN_PATH.search(name) and TOKEN_CONTENT.search(content))
        )


def check_data(path: Path, files: Iterable[Path]) -> list[Path]:
    """Return the files that a directory or a glob has selected, without hidden private ones. Refuse any other private file."""
    files = list(files)
    if files == [path]:  # The user has named it.
        return files
    root = next(directory for directory in (path, *path.parents) if directory.is_dir())
    finder = Finder(root)
    kept = []
    for file in files:
        name = file.relative_to(root).as_posix()
        private, reason = finder.find(name)
        if not reason:
            settingsfiles.check_among_data(root, name)
            kept.append(file)
        elif private == "." or "/." not in f"/{private}":
            kind = "a credential file" if reason == CREDENTIAL else "a data directory of Weir"
            advice = "move it out of the data, or select a directory without it"
            raise Invalid(400, f"{root / private} is {kind}, and the whole team could read its upload; {advice}")
    return kept
