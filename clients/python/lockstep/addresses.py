"""The addresses of a client, which node has answered at each, and which to try next.

A member advertises the address at which the other members reach it. From this machine that one may lead nowhere, or to
another node. So a given address that reaches a member is used for that member, as in rpc/detail/server_list.hpp.
"""

STRANGER = -1  # in place of the id of a node of another group


class Addresses:
    """Thread-safe: a race only changes the order of the attempts."""

    def __init__(self, given: list[str]) -> None:
        self.given = given
        self.known = list(dict.fromkeys(given))  # the given ones first
        self.leader = 0  # in the last view
        self._advertised: dict[int, str] = {}
        self._met: dict[str, int] = {}  # the last node that has answered; 0: it has named no id
        self._failing: set[str] = set()
        self._tried: set[str] = set()  # in this round
        self._sought = 0  # by next_way_to()

    def adopt(self, leader: int, members: dict[int, str]) -> None:
        """A node without a leader may be empty, or removed long ago. So its view only adds addresses."""
        has_leader = leader in members
        self._advertised = members if has_leader else {**self._advertised, **members}
        self.known = list(dict.fromkeys([*(self.given if has_leader else self.known), *members.values()]))
        self.leader = leader if has_leader else 0

    def meet(self, address: str, node: int) -> None:
        self._met[address] = node
        self._failing.discard(address)
        self._tried.add(address)

    def end_search(self) -> None:
        """The member that next_way_to() has sought is found. Its id is no proof: a former member may still run."""
        self._sought = 0

    def fail(self, address: str) -> None:
        if address in self._met and address not in self._failing:  # it has worked so far
            self._tried = set()
        self._failing.add(address)
        self._tried.add(address)

    def reaches(self, address: str, member: int) -> bool:
        return self._is(address, member) and address not in self._failing

    def worth_trying(self) -> list[str]:
        """Leaves out what a member advertises if a given address reaches it."""
        needless = [at for member, at in self._advertised.items() if any(self.reaches(it, member) for it in self.given)]
        return [each for each in self.known if each in self.given or each not in needless]

    def after(self, left: str) -> str:
        """The address to try next if any member will do. The advertised ones wait until each given one was tried."""
        known = self.known
        keeps_to_given = left in self.given and not self._tried.issuperset({*self.given} - {left})
        allowed = self.given if keeps_to_given else self.worth_trying()
        start = known.index(left) + 1 if left in known else 0
        return next(each for each in known[start:] + known[:start] if each in allowed)

    def next_way_to(self, member: int, asked: str) -> str:
        """The likeliest address that this search has not tried. The node at `asked` has named that member."""
        if self.reaches(asked, member):
            return asked
        if self._sought != member:
            self._sought, self._tried = member, set()
        ways = [each for each in self.known if each in self.given or self.is_advertised(each, member)]
        ways = sorted((each for each in ways if each != asked), key=lambda each: self._rank(each, member))
        if untried := [each for each in ways if each not in self._tried]:
            return untried[0]
        self._tried = set()
        return ways[0] if ways else self.after(asked)

    def is_advertised(self, address: str, member: int) -> bool:
        return self._advertised.get(member) == address

    def may_name_group(self, address: str) -> bool:
        """For a client that has no group yet. An advertised address may only if it shares the members' addresses."""
        advertised = self._advertised.items()
        return address in self.given or any(at in self.given and self._is(at, member) for member, at in advertised)

    def unreached_leader(self) -> str:
        """The end of a message about a failed call. Empty unless a leader is known that no address has reached."""
        leader, advertised = self.leader, self._advertised
        reached = [member for member in advertised if any(self.reaches(each, member) for each in self.known)]
        if not reached or leader in reached or leader not in advertised:
            return ""
        return (
            f"; only followers were reached: their leader, node {leader}, "
            f"has answered neither at a given address nor at {advertised[leader]}"
        )

    def _is(self, address: str, member: int) -> bool:
        met = self._met.get(address)
        return self.is_advertised(address, member) if met == 0 else met == member

    def _rank(self, address: str, member: int) -> tuple[int, bool, bool]:
        if self._is(address, member):
            kind = 0
        elif address in self._met:
            kind = 3  # a forwarded port may lead elsewhere by now
        else:
            kind = 1 if address in self.given and self.is_advertised(address, member) else 2
        return kind, address in self._failing, address not in self.given
