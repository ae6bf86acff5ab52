"""Reads the programs out of a release's manual."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

PAGES = ("README.md", "clients/*/README.md", "docs/**/*.md")
CODE_BLOCK = re.compile(r"^ *```(\w*)[^\n]*\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
CLIENT_LANGUAGES = ("python", "py", "js", "javascript", "ts", "typescript")
# A command ends with its line, or with the loop or function around it.
COMMAND = re.compile(r"hustings run .*?(?=; done$|; \}$|$)", re.MULTILINE)
ASSIGNMENT = re.compile(r"^\w+='.*'$", re.MULTILINE)


@dataclass(frozen=True)
class Excerpt:
    """Names the one code block that contains `marker`, on a page whose path contains `page`."""

    marker: str
    page: str = ""


@dataclass(frozen=True)
class Block:
    page: str
    text: str

    def __str__(self) -> str:
        return f"{self.page}: {self.text.strip().splitlines()[0]}"


class Manual:
    """The blocks of Python and JavaScript, and the shell blocks that call `hustings run`."""

    def __init__(self, tree: Path) -> None:
        self.blocks = [
            Block(str(page.relative_to(tree)), text)
            for pattern in PAGES
            for page in sorted(tree.glob(pattern))
            for language, text in CODE_BLOCK.findall(page.read_text())
            if language in CLIENT_LANGUAGES or (language == "sh" and COMMAND.search(text))
        ]

    def find(self, excerpt: Excerpt) -> Block:
        found = [it for it in self.blocks if excerpt.page in it.page and excerpt.marker in it.text]
        if len(found) != 1:
            raise LookupError(f"{excerpt} must match one block, and matches {len(found)}")
        return found[0]

    def command(self, excerpt: Excerpt) -> str:
        """Returns the block's variables, and then its `hustings run`, as lines of shell."""
        text = self.find(excerpt).text.replace("\\\n", "")
        return "\n".join([*ASSIGNMENT.findall(text), COMMAND.findall(text)[0]])

    def blocks_besides(self, excerpts: Iterable[Excerpt]) -> list[Block]:
        named = {self.find(excerpt) for excerpt in excerpts}
        return [block for block in self.blocks if block not in named]
