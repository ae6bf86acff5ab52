"""Certificates for members, from `openssl`."""

import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

P_256 = ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]


def issue(folder: Path, addresses: Mapping[str, str], key: Sequence[str] = P_256) -> None:
    """Writes a folder for `--tls` for each name. Its certificate also has that name's address."""

    def request(arguments: str) -> None:
        command = ["openssl", "req", "-x509", "-nodes", "-newkey", *key, *arguments.split()]
        subprocess.run(command, cwd=folder, check=True, capture_output=True)

    request("-subj /CN=ca -keyout ca.key -out ca.crt")
    for name, address in addresses.items():
        (folder / name).mkdir()
        shutil.copy(folder / "ca.crt", folder / name)
        request(
            f"-subj /CN={name} -CA ca.crt -CAkey ca.key -keyout {name}/tls.key -out {name}/tls.crt "
            f"-addext subjectAltName=DNS:{name},IP:{address},IP:127.0.0.1 "
            "-addext basicConstraints=CA:FALSE"
        )
