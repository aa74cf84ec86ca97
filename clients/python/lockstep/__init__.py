"""A client of any lockstep service. It learns the requests and their types from the members."""

from .aio import AsyncClient, AsyncWatch
from .caller import ValueWarning
from .client import Client
from .errors import AnswerLost, Error, OutcomeUnknown, Overloaded, Refused, Rejected, Unavailable
from .invocation import Reading
from .times import Duration, Time
from .tls import tls_context
from .watch import Change, Gap, Watch

__all__ = [
    "AnswerLost",
    "AsyncClient",
    "AsyncWatch",
    "Change",
    "Client",
    "Duration",
    "Error",
    "Gap",
    "OutcomeUnknown",
    "Overloaded",
    "Reading",
    "Refused",
    "Rejected",
    "Time",
    "Unavailable",
    "ValueWarning",
    "Watch",
    "tls_context",
]
