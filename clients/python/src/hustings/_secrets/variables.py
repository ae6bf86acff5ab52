"""Finds the secrets in a variable. `src/host/secrets/variables.rs` explains the rules."""

import re
from collections.abc import Iterable, Iterator

from .escapes import encode
from .patterns import find_passwords

_SECRET_WORDS = (
    "KEY|TOKEN|SECRET|PASSWORD|PASSWD|PASSPHRASE|PASS|PWD|CREDENTIAL|WEBHOOK|AUTHORIZATION"
    "|SIGNATURE|SIG"
)
_SECRET_NAME = re.compile(rf"(?:{_SECRET_WORDS})S?[0-9]*(?:_|$)|AUTH$")
_SECRET_ENDING = re.compile(rf"(?:{_SECRET_WORDS})$")
# A name with one of these endings only describes a secret, or is no secret's at all.
_ORDINARY_NAME = re.compile(
    r"^PWD$|(?:^|_)(?:PATH|FILE|DIR|NAME|USER|USERNAME|HOST|ADDR|PORT|REGION|TYPE|MODEL|ALGORITHM"
    r"|PREFIX|BYPASS|OLDPWD|PUBLIC_KEY|PARTITION_KEY|SORT_KEY|CACHE_KEY)$"
)
# A key in base64 may start with `/` too, but hardly with a word such as `/etc/`.
_PATH = re.compile(r"^(?:/[^/][a-z]{2,}/|.:\\|\.\.?/|~/)|\.(?:key|pem|crt|p12|json)$")
_URL = re.compile(r"[A-Za-z0-9+.:-]*?://(.*)", re.DOTALL)
_HTTP_USER = re.compile(r"[A-Za-z0-9+.:-]*https?://([^:/?#@]*)@")
_LONG_WORD = re.compile(r"[a-z]{8,}")
_NUMBER = re.compile(r"[0-9]*")
# A shorter value is a switch, such as `False`.
_SECRET_LEN_MIN = 6
_SPACES = " \t\r\n"


def secrets(name: str, value: str) -> Iterator[str]:
    """Yields a variable's secret value, the passwords of its URLs, and its secret parameters."""
    value = value.strip(_SPACES)
    for string in _strings(value):
        yield from _named(name, string)

    for parameter in re.split(rf"[?&;,{_SPACES}]", value):
        if "=" in parameter:
            yield from _named(*parameter.split("=", 1))

    # The fields of JSON, as in `{"password": "SECRET"}`.
    parts = value.split('"')
    for field, between, string in zip(parts, parts[1:], parts[2:], strict=False):
        if between.strip(_SPACES) == ":":
            yield from _named(field, string)

    # A parser that stops at an unencoded character quotes only a piece of the password.
    for password in filter(_is_long, _passwords(value)):
        yield password
        yield from (it for it in re.split(r"[/?#@:%\[\]]", password) if not _NUMBER.fullmatch(it))


def secret_words(variables: Iterable[tuple[str, str]]) -> set[str]:
    """Returns the passwords that are plain words, unless the environment shows them openly too."""
    words: list[str] = []
    everything = ""
    for name, value in variables:
        name, value = name.lower(), value.lower().strip(_SPACES)
        everything += f"{name}={value}\n"

        is_password = name.endswith(("password", "passwd", "_pass", "secret"))
        words += filter(_LONG_WORD.fullmatch, [value] if is_password else _passwords(value))
    return {word for word in words if everything.count(word) == words.count(word)}


def _strings(value: str) -> list[str]:
    """Returns the strings of JSON without its keys, or else the value itself."""
    is_json = value.startswith(("{", "[")) and value.endswith(("}", "]")) and '"' in value
    if not is_json or '\\"' in value:
        return [value]

    parts = value.split('"')
    pairs = zip(parts[1::2], parts[2::2], strict=False)
    return [string for string, after in pairs if not after.lstrip(_SPACES).startswith(":")]


def _named(name: str, value: str) -> Iterator[str]:
    """Yields the secret part of `value`, if `name` is a secret's."""
    name = re.sub(r"[^A-Za-z0-9]", "_", name).upper()
    if _ORDINARY_NAME.search(name) or not _SECRET_NAME.search(name):
        return

    # `MAX_TOKENS` and `KEY_COUNT` are numbers, but a password may be one too.
    value = value.strip(f"\"'{_SPACES}")
    is_count = _NUMBER.fullmatch(value) and not _SECRET_ENDING.search(name)
    if url := _URL.match(value):
        value = _after_host(url[1])
    elif is_count or _PATH.search(value):
        return
    elif "WEBHOOK" in name and re.match(r"[^/.:]*[.:][^/]*/", value):
        value = _after_host(value)

    if _is_long(value):
        yield value


def _passwords(value: str) -> Iterator[str]:
    """Yields the passwords of a value's URLs, and a token that stands for an HTTP URL's user."""
    for word in [value] if _URL.match(value) else re.split(f"[{_SPACES}]", value):
        if "@" in word:
            yield from (word[start:end] for start, end in find_passwords(word))

    if user := _HTTP_USER.match(value):
        yield user[1]


def _after_host(address: str) -> str:
    return "".join(re.split(r"[/?#]", address, maxsplit=1)[1:])


def _is_long(secret: str) -> bool:
    return len(encode(secret)) >= _SECRET_LEN_MIN
