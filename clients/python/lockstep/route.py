"""Takes a call to a member that answers it, and retries (docs/formats.md, "A client of a service")."""

import contextlib
import functools
import math
import os
import random
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass

from . import values
from .addresses import STRANGER, Addresses
from .admission import Admission, Ticket
from .calls import Cancelled, Job, check_cancellation, start_thread
from .connection import BROKEN, HANDLER, INTERRUPTED, OVERLOADED, SILENCE_SECONDS, UNKNOWN_METHOD
from .connection import Connection, Failure, NotAdmitted, parse_address
from .errors import AnswerLost, Error, OutcomeUnknown, Overloaded, Refused, Unavailable
from .idle import IdleConnections
from .names import Names
from .shapes import Mismatch, parse_shape
from .stream import Expired, Silent
from .wire import Bytes, Malformed, Pieces, pieces_of

PROPOSE, FIND_LEADER, READ, WATCH = 3, 100, 101, 102
SHAPE, ANY_SHAPE, STALE_READ = 0x4C530001, 0x4C530002, 0x4C530003
MEMBER_VIEW, RESUME_WATCH = 0x4C530006, 0x4C53000D

POSITION_BYTES = 24  # before the result in a reply

NOT_LEADER, BUSY, UNKNOWN, NOT_IN_SHAPE = 2, 3, 5, 7  # codes of a failure

_TERMS_PER_HISTORY = 10**9  # a restored or recovered group begins at the next multiple
_UNNAMED = "no given address has named its group yet"
_UNANSWERED_SECONDS = 0.75  # in all, of calls that gave up before a member counted as silent
_SETTLED_SECONDS = 5.0
_UNREACHED = BROKEN + (NotAdmitted,)

_MEMBER_VIEW = parse_shape("{id:u64,group:u32,leads:bool,votes:bool,term:u64,applied:u64,not_ready:string}")
_GROUP_VIEW = parse_shape("{leader:u64,term:u64,members:map<u64,string>}")

Learned = tuple[int, dict[int, int], set[int], list[str], str, tuple[int, int]]  # only Route looks inside


class NotInShape(Refused):
    """The members cannot decode the request. The client's shape may be outdated."""


class _NotLeading(Exception):
    """So the command was not sent."""


@dataclass(frozen=True)
class Answer:
    index: int
    result: Bytes
    was_doubtful: bool  # an earlier attempt may have taken effect


class Attempts:
    """Collects why the attempts of one call have failed, and pauses between them."""

    def __init__(self, known: Callable[[], list[str]]) -> None:
        self._known = known
        self._troubles: dict[str, str] = {}  # an exception would keep its frames, and so the client
        self._refuses: dict[str, bool] = {}
        self._pause = 0.0

    def failed(self, address: str, why: Exception) -> None:
        """Raises Refused if no member can be expected to admit this client."""
        if address not in self._troubles or not isinstance(why, Expired):  # the last attempt is cut short
            self._troubles[address], self._refuses[address] = str(why), isinstance(why, NotAdmitted)
        if all([self._refuses.get(each) for each in {*self._known(), *self._troubles}]):
            raise Refused(str(self)) from None

    def pause(self, deadline: float) -> bool:
        """Returns whether there is time for another attempt."""
        time.sleep(max(0.0, min(self._pause * random.uniform(0.5, 1), deadline - time.monotonic())))
        self._pause = min(max(2 * self._pause, 0.01), 0.2)
        check_cancellation()
        return time.monotonic() < deadline

    def has_tried_all(self) -> bool:
        return self._troubles.keys() >= set(self._known())

    def __str__(self) -> str:
        return "; ".join(f"{where}: {why}" for where, why in self._troubles.copy().items())


class Route:
    """Thread-safe. Each call that overlaps others has its own connection."""

    def __init__(self, cluster: bytes, given: list[str], tls: ssl.SSLContext | None) -> None:
        self.given = given
        self.addresses = Addresses(given)
        self.is_closed = False
        self._process = os.getpid()
        self._cluster = cluster
        self._tls = tls
        self._names = Names()
        self._group = 0  # 0 until a member has named it
        self._histories = {0: 0}  # of the groups that were met
        self._superseded: set[int] = set()
        self._last_read = (0, 0)  # an index, and its group
        self._settled_until = -math.inf  # while it tries the given addresses for a leader, it keeps to that group
        self._current = given[0]
        self._unanswered = (0.0, 0.0)  # the seconds that calls have waited there in vain, and until when
        self._leaderless: str | None = None  # has named no leader in the last poll
        self._idle = IdleConnections()
        self._prepared = IdleConnections()  # by _preparation
        self._preparation: Job[None] | None = None
        self._admissions = {each: Admission() for each in (PROPOSE, READ, STALE_READ)}

    def learned(self) -> Learned:
        """For the route of a forked process or a pickled client."""
        known = self.addresses.known
        return self._group, self._histories.copy(), self._superseded.copy(), known, self._current, self._last_read

    def inherit(self, learned: Learned) -> None:
        self._group, self._histories, self._superseded, self.addresses.known, self._current, self._last_read = learned

    def close(self) -> None:
        self.is_closed = True
        self._idle.close()
        self._prepared.close()

    def is_inherited(self) -> bool:
        """Background work ends then. Under gevent it survives a fork."""
        return self._process != os.getpid()

    def known(self) -> list[str]:
        return self.addresses.worth_trying()

    def note_read(self, index: int) -> None:
        self._last_read = (index, self._group)

    def note_service(self, group: int) -> None:
        """A majority of this group has answered. The client does not return to an earlier group that it has met."""
        self._superseded.update([each for each, age in self._histories.copy().items() if age < self._histories[group]])

    def group_of(self, index: int | None) -> int:
        """The group that an index is from, if the last read has returned it. Otherwise 0."""
        last, group = self._last_read
        return group if index == last else 0

    def connect(self, address: str, deadline: float) -> Connection:
        """The given addresses decide which group is meant. A learned address of another group is refused."""
        try:
            connection = Connection(address, self._cluster, self._tls, deadline, self._names)
        except _UNREACHED as error:
            if not isinstance(error, Expired):
                self.addresses.fail(address)
            raise
        try:
            self.addresses.meet(address, connection.node)
            named = _group_at(connection, deadline)
            connection.group, term = named or (0, 0)
            connection.lacks_group = named is not None and connection.group == 0
            if connection.group not in (0, self._group):
                if not self._group and not self.addresses.may_name_group(address):
                    self.addresses.meet(address, STRANGER)
                    raise ConnectionRefusedError("it may belong to another group: " + _UNNAMED)
                may_decide = address in self.given and time.monotonic() >= self._settled_until
                if connection.group in self._superseded or (self._group and not may_decide):
                    self.addresses.meet(address, STRANGER)
                    raise ConnectionRefusedError("it belongs to another group of this name")
                self._histories[connection.group] = term // _TERMS_PER_HISTORY
                self.addresses.known, self._group = list(dict.fromkeys(self.given)), connection.group
            connection.keep_polling(FIND_LEADER, functools.partial(self._refresh_members, address, connection.group))
        except BaseException:
            connection.close()
            raise
        return connection

    def ask(self, method: int, arguments: Pieces, deadline: float, has_effect: bool = False) -> Answer:
        """The request must be safe to repeat. Only one that `has_effect` raises OutcomeUnknown or AnswerLost."""
        if not has_effect and method not in (READ, STALE_READ):  # such as a keepalive, which must not wait
            return self._keep_asking(method, arguments, deadline, has_effect, Ticket())
        with self._admissions[method].enter(sum(map(len, pieces_of(arguments))), deadline) as ticket:
            return self._keep_asking(method, arguments, deadline, has_effect, ticket)

    def _keep_asking(self, method: int, arguments: Pieces, deadline: float, has_effect: bool, ticket: Ticket) -> Answer:
        attempts = Attempts(self.known)
        is_doubtful = is_busy = False
        patience = SILENCE_SECONDS
        try:
            while not self.is_closed:
                self._use_prepared()
                if method == STALE_READ and self._leaderless == self._current:
                    self._prepare_elsewhere()
                address, leader, connection, call_id = self._current, 0, None, 0
                began = time.monotonic()
                try:
                    connection = self._borrow(address, deadline)
                    if method == PROPOSE and not connection.may_lead:
                        raise _NotLeading("this node does not lead")
                    connection.patience, began = patience, time.monotonic()
                    call_id = connection.request(method, arguments, deadline)
                    reply = connection.reply(call_id, deadline)
                    if len(reply) < POSITION_BYTES:
                        raise Malformed("an answer has no position")
                    ticket.seconds, ticket.answer_bytes = time.monotonic() - began, len(reply)
                    self._unanswered = (0.0, time.monotonic())
                    if method in (PROPOSE, READ):
                        self.note_service(connection.group)
                    idle, connection = connection, None
                    self._idle.add(idle)
                    return Answer(int.from_bytes(reply[8:16], "little"), reply[POSITION_BYTES:], is_doubtful)
                except (Failure, _NotLeading) as failure:
                    assert connection
                    is_busy = isinstance(failure, Failure) and _is_overload(failure)
                    if isinstance(failure, Failure):
                        is_doubtful |= self._judge(failure, method, has_effect)
                        if is_busy and failure.cause == HANDLER and not is_doubtful and deadline != math.inf:
                            idle, connection = connection, None
                            self._idle.add(idle)
                            raise Overloaded(str(failure)) from None
                    attempts.failed(address, failure)
                    with contextlib.suppress(*BROKEN, Failure):
                        leader = self.learn_members(connection, deadline)
                    self._leave(address, leader)
                except _UNREACHED as error:
                    is_doubtful |= call_id != 0
                    is_busy &= isinstance(error, Expired)
                    if connection and isinstance(error, Silent):
                        patience = min(2 * patience, 30)  # earlier releases send no receipts for a long request
                    attempts.failed(address, error)
                    if isinstance(error, Expired):
                        self._note_unanswered(address, began)
                        self._prepare(self._current, method)
                    else:
                        if connection:
                            self.addresses.fail(address)
                        self._leave(address)
                except BaseException as error:
                    self._note_unanswered(address, began)
                    if isinstance(error, Cancelled):
                        self._prepare(self._current, method)
                    raise
                finally:
                    if connection:
                        connection.close()
                if not attempts.pause(deadline):
                    why = f"no member has answered in time ({attempts}){self.addresses.unreached_leader()}"
                    raise (Overloaded if is_busy else Unavailable)(why)
            raise Refused("the client is closed")
        except (Refused, Unavailable) as error:
            if is_doubtful and has_effect:
                raise OutcomeUnknown(f"{error}; outcome unknown") from None
            raise

    def learn_members(self, connection: Connection, deadline: float) -> int:
        """Returns the leader, or 0 if that member knows none."""
        leader, members = _decode_group(connection.call(FIND_LEADER, b"", deadline))
        self.addresses.adopt(leader, members)
        if self.addresses.reaches(connection.address, leader):
            self.addresses.end_search()
        connection.has_leader = leader != 0
        connection.may_lead = connection.has_leader and connection.node in (0, leader)
        return leader if leader in members else 0

    def _refresh_members(self, address: str, group: int, reply: Bytes) -> None:
        leader, members = _decode_group(reply)
        if group == self._group:
            self.addresses.adopt(leader, members)
            self._leaderless = address if leader == 0 else None

    @staticmethod
    def _judge(failure: Failure, method: int, has_effect: bool) -> bool:
        """Raises unless the call is worth repeating. Returns whether it may have taken effect."""
        if failure.cause == UNKNOWN_METHOD and method >= SHAPE:
            raise Refused("the members announce no types: they run no service, or lockstep 0.2 or older") from None
        if failure.cause != HANDLER:
            return failure.cause == INTERRUPTED
        if failure.code in (NOT_LEADER, BUSY, UNKNOWN):
            return failure.code == UNKNOWN
        kind: type[Error] = NotInShape if failure.code == NOT_IN_SHAPE else Refused
        if has_effect and failure.is_result_too_large:
            raise AnswerLost(f"the command was applied, but its {failure}") from None
        raise kind(str(failure)) from None

    def _borrow(self, address: str, deadline: float) -> Connection:
        while connection := self._idle.take():
            is_of_group = connection.group == self._group and not connection.lacks_group  # it may have one by now
            if connection.address == address and is_of_group and connection.is_reusable():
                return connection
            connection.close()
        connection = self.connect(address, deadline)
        try:
            self.learn_members(connection, deadline)  # while this one still answers
        except Failure:
            pass
        except BaseException:
            connection.close()
            raise
        return connection

    def _prepare_elsewhere(self) -> None:
        """A removed node answers stale reads for ever. The client leaves it only for a member that has a leader."""
        self._leaderless = None
        if others := [each for each in self.known() if each != self._current]:
            self._prepare(random.choice(others), READ)

    def _prepare(self, address: str, method: int) -> None:
        """Connects for the next call, whose limit may suffice for its request but not for a handshake too."""
        if not self._preparation or self._preparation.is_done:
            job = Job(functools.partial(self._connect_ahead, address, method))
            if start_thread(job.run):
                self._preparation = job

    def _connect_ahead(self, address: str, method: int) -> None:
        with contextlib.suppress(*_UNREACHED, Failure), contextlib.ExitStack() as unused:
            connection = unused.enter_context(contextlib.closing(self.connect(address, math.inf)))
            leader = self.learn_members(connection, math.inf)
            if method == PROPOSE and leader and not connection.may_lead:
                self._connect_ahead(self._way_to(leader, address), READ)  # which follows no further redirection
            elif connection.has_leader or method in (STALE_READ, ANY_SHAPE):
                unused.pop_all()
                self._prepared.add(connection)

    def _use_prepared(self) -> None:
        if connection := self._prepared.take():
            if connection.address != self._current:
                self._move_to(connection.address)
            self._idle.add(connection)

    def _note_unanswered(self, address: str, began: float) -> None:
        """Impatient callers leave a silent member too. Waits that overlap count once."""
        if self._current == address:
            (seconds, counted), now = self._unanswered, time.monotonic()
            seconds += now - max(began, counted)
            self._unanswered = (seconds, now)
            if seconds >= _UNANSWERED_SECONDS:
                self.addresses.fail(address)
                self._leave(address)

    def _leave(self, address: str, leader: int = 0) -> None:
        if self._current == address:  # or another call has moved on already
            self._move_to(self._way_to(leader, address) if leader else self.addresses.after(address))

    def _move_to(self, address: str) -> None:
        self._current, self._unanswered = address, (0.0, time.monotonic())

    def _way_to(self, leader: int, asked: str) -> str:
        way = self.addresses.next_way_to(leader, asked)
        if way != asked and not self.addresses.is_advertised(way, leader):
            self._settled_until = time.monotonic() + _SETTLED_SECONDS
        return way


def _group_at(connection: Connection, deadline: float) -> tuple[int, int] | None:
    """The group, or 0, and the term. None from a release that does not name them."""
    try:
        reply = connection.call(MEMBER_VIEW, b"", deadline)
        view = values.decode(_MEMBER_VIEW, reply)[0]
        return view["group"], view["term"]
    except Failure as failure:
        if failure.cause in (UNKNOWN_METHOD, HANDLER):
            return None
        raise ConnectionRefusedError(str(failure)) from None
    except (Mismatch, KeyError):
        raise Malformed("its view of itself is malformed") from None


def _decode_group(reply: Bytes) -> tuple[int, dict[int, str]]:
    """The leader, or 0, and the members' addresses."""
    try:
        view = values.decode(_GROUP_VIEW, reply)[0]
        return view["leader"], {node: at for node, at in dict(view["members"]).items() if _is_address(at)}
    except (Mismatch, KeyError):
        raise Malformed("its view of the group is malformed") from None


def _is_overload(failure: Failure) -> bool:
    return failure.cause == OVERLOADED or (failure.cause, failure.code) == (HANDLER, BUSY)


def _is_address(text: str) -> bool:
    try:
        parse_address(text)
    except ValueError:
        return False
    return text.isprintable()
