"""The failures of a call. The class says whether the request has taken effect."""

from typing import Any


class Error(Exception):
    """The base of the others."""


class Unavailable(Error):
    """No member has answered in time. Nothing was changed."""


class Overloaded(Unavailable):
    """The call could not have finished in time behind the others. Nothing was changed."""


class Refused(Error):
    """The members do not admit this client or this request. Nothing was changed."""


class OutcomeUnknown(Error):
    """The command was sent, and may or may not be applied."""


class AnswerLost(Error):
    """The command was applied, but its answer is too large, or cannot be decoded."""


class Rejected(Error):
    """The service's own code has rejected the request. `reason` is its data, or None."""

    def __init__(self, text: str, reason: Any = None) -> None:
        super().__init__(text)
        self.reason = reason
