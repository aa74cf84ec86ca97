"""Where the text comes from, for each log call whose arguments do not show all of it."""

from dataclasses import dataclass

REFUSED = "Refused connections"
FOLLOWERS = "A leader with followers"
SECTIONS = {
    "kit": "All programs",
    "cityhall": "CityHall",
    "chat": "Chat",
    "raft_replication": "Raft cluster",
    "prkdb": "PrkDB",
    "live_files": "Live files",
    "lockstep_ctl": "lockstep-ctl",
    "lockstep_log": "lockstep-log",
    "sharded_kv": "All programs",
}


@dataclass(frozen=True)
class Origin:
    """Each match of `anchor` in the files begins an expression. Its text, put into `frame`, is logged."""

    files: str  # a pattern, from the repository's root
    anchor: str
    frame: str = "{}"
    section: str = ""  # of the page, if it is not that of the call's program


SERVER_EVENTS = [
    Origin("include/lockstep/frame/detail/handshake.hpp", r"return handshake_error\((?!refused)", section=REFUSED),
    Origin("include/lockstep/frame/detail/handshake.hpp", r'"peer at " \+ self.peer.address \+', section=REFUSED),
    Origin("include/lockstep/frame/detail/channel_state.hpp", r'"peer at "', "{}: ", REFUSED),
    Origin("include/lockstep/**/*.hpp", r"return refusal\(errc::", section=REFUSED),
    Origin("examples/*/*.cpp", r"return refusal\(errc::", section=REFUSED),
    Origin("include/lockstep/rpc/server.hpp", r'text = "this node has', section=REFUSED),
    Origin("include/lockstep/rpc/server.hpp", r"notify\(server_event_kind::accept_failed", section=REFUSED),
]
UNREACHABLE = [Origin("include/lockstep/rpc/detail/mesh_impl.hpp", r'text = "Failed')]
DAMAGE = [
    Origin("include/lockstep/raft/heal.hpp", r'"; the group refills', section="All programs"),
    Origin("include/lockstep/raft/detail/node/*.hpp", r"node_\.(warn|note_repair)\(", section="All programs"),
    Origin("include/lockstep/log/scrubber.hpp", r'warn\((std::string|detail::)|files_.path_of\(', section="All programs"),
    Origin("include/lockstep/log/detail/kept_tails.hpp", r"std::string text =", section="All programs"),
    Origin("include/lockstep/log/detail/record_patch.hpp", r"return describe_damage", section="All programs"),
    Origin("include/lockstep/catchup/mend.hpp", r'warn\((options_|")', section="All programs"),
    Origin("include/lockstep/sequencer/detail/node_copies.hpp", r"return options.directory", section="All programs"),
    Origin("include/lockstep/state/detail/snapshots_impl.hpp", r"on_damage_\(", section="All programs"),
]
FORCED = Origin("include/lockstep/shipping/detail/node_rules.hpp", r'return "the change was', section=FOLLOWERS)
SHIPPING = [
    Origin("include/lockstep/shipping/detail/node_*.hpp", r"about::\w+, true,\s", section=FOLLOWERS),
    Origin(
        "include/lockstep/shipping/detail/node_*.hpp",
        r'theirs.leader \+ " was|return successor\(\).leader|other.name \+ \(other.leads',
        "split brain: {}",
        FOLLOWERS,
    ),
    FORCED,
    Origin("include/lockstep/base/detail/wire_texts.hpp", r"two_histories =", "split brain: {}", FOLLOWERS),
    Origin("include/lockstep/shipping/detail/followers.hpp", r"report\(true, ", section=FOLLOWERS),
    Origin("include/lockstep/shipping/program.hpp", r'true, std::string\(', section=FOLLOWERS),
    *DAMAGE,
]
OUTAGE = [Origin("include/lockstep/service/watch_outage.hpp", r'"no member serves', section="All programs")]
RAFT_TROUBLE = "include/lockstep/raft/detail/node/context.hpp", r"if \(is_disk_full\(error.code\(\)\)\) health_"

# The file from its program's folder on, and the beginning of the call's arguments. An empty list: the call only
# passes on the texts of other calls.
ORIGINS: dict[tuple[str, str], list[Origin]] = {
    ("kit/encryption.cpp", '"{}", trouble'): [Origin("include/lockstep/tls.hpp", r'"; the last certificate')],
    ("kit/ready.cpp", '"{}", warning'): [Origin("include/lockstep/env/detail/listen_host.hpp", r"return where.host")],
    ("kit/logging.cpp", '"{}", escape(text)'): DAMAGE,
    ("sharded_kv/node.cpp", '"shard {}: {}"'): DAMAGE,
    ("kit/members/registrar.cpp", '"{}", why_outside()'): [
        Origin("examples/kit/members/registrar.cpp", r'if \(is_removed\(\)\) return "this')
    ],
    ("kit/operators.cpp", "it.is_trouble"): [
        Origin("include/lockstep/service/operator_rule.hpp", r'warn\("|why = who')
    ],
    ("kit/watch_outage.hpp", "it.is_over"): OUTAGE,
    ("lockstep_ctl/service_commands.cpp", '"{}", escape(text)'): [
        Origin("examples/kit/json/json_values.cpp", r"warn_\(fmt")
    ],
    ("cityhall/node_program.cpp", '"{}", text'): [],
    ("cityhall/node.hpp", "event.text"): SERVER_EVENTS,
    ("cityhall/replica.hpp", "event.text"): SHIPPING,
    ("cityhall/replica.hpp", '"disconnected from'): [Origin("examples/cityhall/replica.hpp", r'return "this replica')],
    ("chat/conversation.cpp", "is_up ?"): [
        Origin("examples/chat/conversation.cpp", r'return (in_short \? "no connection"|"connect)')
    ],
    ("chat/narrator.cpp", '"{}", text'): [
        *UNREACHABLE,
        Origin("include/lockstep/sequencer/**/member*.hpp", r'(?<=warn\()(guarantees_path_|text|")'),
    ],
    ("chat/raft_order.cpp", '"{}", examples::escape(what.text)'): UNREACHABLE,
    ("chat/neighbours.cpp", '"{}", examples::escape(each)'): [
        Origin("examples/chat/neighbours.cpp", r"\b(found|now)\.push_back\(")
    ],
    ("chat/room.cpp", '"{} {}", transcript_.path(), trouble'): [Origin("examples/chat/room.cpp", r'changed = "')],
    ("prkdb/node/node.cpp", "examples::escape(text)"): [],
    ("prkdb/node/cluster_replicator.cpp", "text"): DAMAGE,
    ("prkdb/node/log_replicator.cpp", "event.text"): SHIPPING,
    ("prkdb/node/log_replicator.cpp", "text"): [],
    ("prkdb/node/node.cpp", '"split brain: " + what'): [],
    ("prkdb/node/node.cpp", "of.last_error"): [
        Origin("examples/prkdb/node/lost_writes.cpp", r"of\.failed\("),
        Origin("examples/prkdb/node/*.?pp", r"no_leader ="),
    ],
    ("prkdb/program/member_commands.cpp", '"{}", escape(*now.warning)'): [FORCED],
    ("prkdb/replication_manager.cpp", "self->why_stopped"): [
        Origin("examples/prkdb/replication_manager.cpp", r"why_stopped =")
    ],
    ("live_files/node.cpp", "watcher::too_few_watches"): [
        Origin("examples/live_files/watcher.hpp", r"too_few_watches =")
    ],
    ("live_files/node.cpp", '"{}", describe(each)'): [
        Origin("examples/live_files/status.cpp", r'return fmt::format\("node [{][}] has deleted')
    ],
    ("live_files/node.cpp", '"{}", now'): [
        Origin("examples/live_files/status.cpp", r"text = escape\(users_"),
        Origin(*RAFT_TROUBLE, "No space left on device"),
        Origin(*RAFT_TROUBLE, "Disk quota exceeded"),
        Origin("include/lockstep/state/detail/readiness.hpp", r"stalled_disk_text ="),
    ],
}

# The other lines that name a level of warning or above, by their beginning. None of them adds a text.
LEVEL_USES = (
    '{"warn", level_enum::warn}',
    '{"error", level_enum::err}',
    "case level_enum::warn:",
    "made_.log_level =",
    "spdlog::set_level(",
    "spdlog::log(",
)
