"""Record the pretrained files that a module loads, so that a later change on the model hub is noticed.

Weights are left out, because Weir stores them with the model. Tokenizers and configurations are loaded again by every
process that builds the module.
"""

from __future__ import annotations

import hashlib
import os
import re
import sys
from pathlib import Path
from typing import Any

import torch

from weir.training.errors import UserError

# A file in the cache of the Hugging Face Hub. Its name omits the revision, since most commits change only other files.
_CACHED = re.compile(r"/models--([^/]+)/snapshots/[^/]+/(.+)")
_WEIGHTS = re.compile(r".*\.(safetensors|bin|pt|pth|ckpt|gguf)(\.index\.json)?")
# The same kinds of files in a local directory.
_LOCAL = re.compile(r"(tokenizer|special_tokens_map|added_tokens|vocab|merges|(pre)?processor_config|tokenizer_config)\.(json|txt)")


class Provenance:
    """Watches the files that this process opens."""

    def __init__(self, code: Path) -> None:
        self._code = code
        self._paths: dict[str, Path] = {}
        self._sealed: set[str] = set()
        self._is_watching = True
        sys.addaudithook(self._audit)

    def stop(self) -> None:
        self._is_watching = False  # An audit hook cannot be removed.

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event != "open" or not self._is_watching or not isinstance(arguments[0], (str, os.PathLike)) or arguments[2] & os.O_ACCMODE:
            return
        path = Path(os.fsdecode(arguments[0]))
        if (cached := _CACHED.search(path.as_posix())) and not _WEIGHTS.fullmatch(path.name):
            name = f"{cached[1].replace('--', '/')}/{cached[2]}"
        elif _LOCAL.fullmatch(path.name) or (path.name == "config.json" and any(_WEIGHTS.fullmatch(p.name) for p in path.parent.glob("*"))):
            if path.absolute().is_relative_to(self._code):
                return  # The digest of the code covers this file.
            name = f"{path.parent.name}/{path.name}"
        else:
            return
        if path.is_file():
            self._paths[name] = path.absolute()
        if path.name == "tokenizer_config.json" and (tokenizer := path.with_name("tokenizer.json")).is_file():
            # Native code opens this file, bypassing the audit hook.
            self._paths[name.removesuffix(path.name) + tokenizer.name] = tokenizer.absolute()

    def seal(self, module: torch.nn.Module) -> dict[str, str]:
        """Return the SHA-256 of each file that was loaded so far."""
        files = {name: hashlib.sha256(path.read_bytes()).hexdigest() for name, path in list(self._paths.items())}
        self._sealed = set(self._paths)
        for name, value in vars(module).items():
            if type(value).__module__ == "tokenizers" and hasattr(value, "to_str"):  # This tokenizer opens no files through Python.
                files[f"self.{name}"] = hashlib.sha256(value.to_str().encode()).hexdigest()
        return files

    def check_sealed(self) -> None:
        """Reject files that were loaded after `seal`, whose changes would go unnoticed."""
        if late := sorted(self._paths.keys() - self._sealed):
            raise UserError(f"{late[0]} is loaded after the module was built, so it is not part of the model; load it in the constructor")
