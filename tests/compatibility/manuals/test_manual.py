"""The reading of a manual."""

import pytest
from manual import Excerpt, Manual

PAGE = """
```python
# app.py
```

```sh
work='echo a; echo b'
for n in 1 2; do start $n hustings run -- sh -c "$work"; done
```

```sh
hustings status
```
"""


@pytest.fixture
def manual(tmp_path):
    (tmp_path / "README.md").write_text(PAGE)
    return Manual(tmp_path)


def test_a_command_keeps_its_variables_and_leaves_its_loop(manual):
    command = manual.command(Excerpt("work="))
    assert command == "work='echo a; echo b'\nhustings run -- sh -c \"$work\""


def test_a_command_keeps_its_next_line_and_a_loop_of_its_own(tmp_path):
    command = "hustings run -- \\\nsh -c 'while a; do b; done; exit 1'"
    (tmp_path / "README.md").write_text(f"```sh\n{command}\n```")
    assert Manual(tmp_path).command(Excerpt("while")) == command.replace("\\\n", "")


def test_a_program_that_nothing_names_is_found(manual):
    assert [block.text for block in manual.blocks_besides([Excerpt("work=")])] == ["# app.py\n"]


@pytest.mark.parametrize("excerpt", [Excerpt("a"), Excerpt("# app.py", "docs/")])
def test_an_excerpt_must_match_one_block(manual, excerpt):
    with pytest.raises(LookupError):
        manual.find(excerpt)
