"""Test the scanner of requirements files with examples, and with random files from a seed."""

import contextlib
import random
import string
from pathlib import Path

import pytest
from weir.requirements import CREDENTIALS, INDEX_OPTIONS, RequirementsError, _index_options

TOKENS = [*INDEX_OPTIONS, "-r", "-c", "-e", "-f", "-i", "a.txt", "b.txt", "loop", "..", "https://", "numpy<2", "\r\n", "\n-r ", "\n-f "]
TOKENS += list(" \t\n\r\0\f\\#=@:$/'\"\u2028\ufeff\u00e9")


def scan(content):
    Path("a.txt").write_bytes(content)
    return list(_index_options(Path("a.txt").absolute(), set()))


@pytest.fixture(autouse=True)
def includes(isolation):
    Path("b.txt").write_text("-r a.txt\n--no-index\n", "utf-8")
    Path("loop").symlink_to("loop")


def test_index_options():
    for text, want in {
        "-r b.txt # includes this file\n": ["--no-index"],
        "# C:\\\n-i https://a\n": ["--index-url https://a"],
        "# \f-i https://a\n": [],
        "-i \\\r\n  https://a#b\r--no-index": ["--index-url https://a#b", "--no-index"],
    }.items():
        assert scan(text.encode()) == want, (text, scan(text.encode()))


def test_urls_without_a_password_are_unchanged():
    for url in ("git+ssh://alice@host/repo@v1", "https://host?user=a@b", "https://host/repo@v1"):
        assert CREDENTIALS.sub("", url) == url, url


def test_random_files_and_passwords():
    generator = random.Random(1)
    for _ in range(2000):
        text = "".join(generator.choices(TOKENS, k=generator.randrange(12)))
        content = text.encode(generator.choice(["utf-8", "utf-16"])) + generator.randbytes(generator.choice([0, 0, 3]))
        with contextlib.suppress(RequirementsError):
            for option in scan(content):
                assert option.split(" ")[0] in INDEX_OPTIONS and not set(option) & set("\r\n"), (content, option)

        password = "".join(generator.choices(string.ascii_letters + "-._~%!$&'()*+,;=:@", k=8))
        scheme, user = generator.choice([("https", "git"), ("https", "me@example.com"), ("git+ssh", "git")])
        url = f"{scheme}://{user}:{password}@host/repo@v1"
        assert CREDENTIALS.sub("", url) == f"{scheme}://host/repo@v1", url
