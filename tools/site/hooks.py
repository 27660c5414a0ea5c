"""MkDocs hooks that let the same Markdown files work in the repository and on the site."""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.pages import Page

LINK_TARGET = re.compile(r"(?<=\]\()\.\./[^)\s]*")
INDEX_ROW = re.compile(r"^\| \[([^]]+)\]\(([^)]+\.md)\)", re.MULTILINE)
CODE_SPAN = re.compile(r"`[^`]+`")


def entries(text: str, marker: str) -> list[object]:
    """Return the rows of the tables in text, followed by one group for each heading that starts with marker."""
    rows, *sections = text.split(f"\n{marker} ")
    pages: list[object] = [{title: path} for title, path in INDEX_ROW.findall(rows)]
    return pages + [{section.partition("\n")[0]: entries(section, marker + "#")} for section in sections]


def on_config(config: MkDocsConfig) -> None:
    """Build the navigation from the index page: one section per heading, one entry per table row."""
    config.nav = [{"Home": "index.md"}, *entries(Path(config.docs_dir, "index.md").read_text(encoding="utf-8"), "##")]


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, **_: object) -> str:
    """Point links that leave docs/ at the repository, and unescape pipes in code in tables, as GitHub does."""
    if page.file.src_uri == "reference/http.md":
        page.meta["search"] = {"boost": 0.2}  # Its hundreds of schema names would otherwise outrank the guides.

    def resolve(link: re.Match[str]) -> str:
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page.file.src_uri), link[0]))
        return link[0] if path.startswith("docs/") else f"{config.repo_url}/blob/main/{path}"

    def unescape(line: str) -> str:
        return CODE_SPAN.sub(lambda code: code[0].replace("\\|", "|"), line) if line.startswith("|") else line

    return "\n".join(map(unescape, LINK_TARGET.sub(resolve, markdown).split("\n")))
