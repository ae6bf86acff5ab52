"""Computes the numbers that identify a leader in the fence's tables.

The *token* orders leaders. A *group key* is a hash of the cluster's and the group's name, which
binds a resource to one group. A *stamp* tells apart two clusters with the same name and token.
"""

import functools
import os
import re
from typing import NamedTuple

from .._errors import HustingsError
from .._leadership import BaseLeadership


class Identity(NamedTuple):
    token: int
    # The keys to accept. A new resource is bound to the first.
    group_keys: list[int]
    # None if the member has sent no hash of its cluster's bootstrap.
    stamp: int | None


def identity_of(lead: BaseLeadership | None) -> Identity:
    if isinstance(lead, BaseLeadership):
        grant = lead._lease.grant
        keys = [group_key(grant["cluster"], grant["group"])]
        return Identity(lead.fence, keys, stamp(lead.fence, grant.get("bootstrap")))
    if lead is not None:
        raise TypeError(f"lead is {lead!r}: pass the work's argument itself")

    token = os.environ.get("HUSTINGS_FENCE", "")
    if not token.isdecimal() or int(token) >= 2**63:
        cause = f"{token!r}, which is no fencing token" if token else "not set"
        remedy = (
            "Pass the work's argument as `lead`, or start this program with `hustings run` "
            "or with `lead.fence_env()`"
        )
        raise HustingsError(f"HUSTINGS_FENCE is {cause}. {remedy}")

    # Stored rows: 0.1.1 bound resources to a HUSTINGS_GROUP that the user set, perhaps to another
    # name than the group's. No later release rewrites such a row.
    groups = [os.environ.get("RAFT_FENCE_GROUP"), os.environ.get("HUSTINGS_GROUP")]
    cluster = os.environ.get("HUSTINGS_CLUSTER")
    keys = [group_key(cluster, group) for group in groups if cluster and group]
    return Identity(int(token), keys, stamp(int(token), os.environ.get("RAFT_FENCE_BOOTSTRAP")))


@functools.lru_cache(maxsize=16)
def group_key(cluster: str, group: str) -> int:
    """The Rust library's `Fence::group_key`: FNV-1a, as a signed number."""
    key = 0xCBF29CE484222325
    for byte in cluster.encode() + b"\xff" + group.encode():
        key = (key ^ byte) * 0x100000001B3 % 2**64
    return key - 2**64 if key >= 2**63 else key


def stamp(token: int, bootstrap: str | None) -> int | None:
    """Packs a token and its cluster into one number, as the library's fence/bootstrap.rs does."""
    if not bootstrap:
        return None
    if not re.fullmatch("[0-9a-f]{16}", bootstrap):
        raise HustingsError(
            f"RAFT_FENCE_BOOTSTRAP is {bootstrap!r}, not 16 hex digits. Leave it to `hustings run`"
        )
    return (token % (2**31 - 1)) << 32 | int(bootstrap[8:], 16)
