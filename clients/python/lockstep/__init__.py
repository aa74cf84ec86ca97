"""A client of any lockstep service. It learns the requests and their types from the members."""

from .client import Client, Reading
from .connection import tls_context
from .errors import AnswerLost, Error, OutcomeUnknown, Overloaded, Refused, Rejected, Unavailable
from .watch import Change, Gap, Watch

__all__ = [
    "AnswerLost",
    "Change",
    "Client",
    "Error",
    "Gap",
    "OutcomeUnknown",
    "Overloaded",
    "Reading",
    "Refused",
    "Rejected",
    "Unavailable",
    "Watch",
    "tls_context",
]
