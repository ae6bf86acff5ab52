"""The errors of this package."""


class HustingsError(Exception):
    """The base class of this package's errors."""


class NoSocketError(HustingsError):
    """No member's socket is configured, or nothing listens on it."""


class RefusedError(HustingsError):
    """The member refuses this client, and trying again cannot help."""


class LeadershipLost(HustingsError):
    """The leadership has ended, and another process may lead. Let it propagate out of the work."""
