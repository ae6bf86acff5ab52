"""With this folder on PYTHONPATH, Python writes each line of its output at once, and whole.

A test's program shares its log with its member, its forks and its own warnings. With
PYTHONUNBUFFERED, each argument of `print` is a write of its own, and their text can land between.
"""

import io
import sys

for stream in (sys.stdout, sys.stderr):
    if isinstance(stream, io.TextIOWrapper):
        stream.reconfigure(line_buffering=True, write_through=False)
