"""Stores the boot progress that nodes report: stage, time and image."""

import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote

from msgspec import Struct, json

from standfast.boot.site.paths import BootPaths
from standfast.decoding import UnreadableError, collapse_to_line
from standfast.errors import RefusedError
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_typed_json

JOINED, FAILED = "joined", "failed"
STAGES = {
    "first": "has its address",
    "image": "has its image",
    "identity": "has its identity",
    "root": "is starting systemd",
    "started": "has started the cluster daemons",
    JOINED: "is in the cluster",
    FAILED: "failed to boot",
}
"""The boot stages in order, with their descriptions."""

LATE_S = 180.0  # a boot without progress for this long has stalled
LOOP_BOOTS = 3  # this many unfinished boots in a row are a loop
BOOTS_MAX = 5  # how many boots of a node are kept
TEXT_CHARS_MAX = 500


class Stage(Struct, frozen=True, kw_only=True):
    """One stage that a node has reached: by this machine's clock, and in seconds since its power-on."""

    word: str
    at: float
    uptime_s: float
    text: str = ""


class BootProgress(Struct, frozen=True, kw_only=True):
    """One boot of a node, as far as it has come."""

    image: int
    stages: tuple[Stage, ...]

    @property
    def last(self) -> Stage:
        """The stage that it has reached."""
        return self.stages[-1]


def read_boots(paths: BootPaths, node: str) -> tuple[BootProgress, ...]:
    """Return the last boots of a node, the newest last. Raises OSError."""
    try:
        return read_typed_json(_get_boot_history_path(paths, node), tuple[BootProgress, ...])
    except FileNotFoundError, UnreadableError:
        return ()


def is_boot_in_progress(boots: Sequence[BootProgress], now: float) -> bool:
    """Whether a node has recently reported a stage of its last boot, and has not joined yet."""
    return bool(boots) and boots[-1].last.word != JOINED and now - boots[-1].last.at <= LATE_S


def describe_boot_loop(boots: Sequence[BootProgress]) -> str:
    """Describe a node that keeps restarting with one image and reports no cause, as after a kernel panic, or return ""."""
    recent = boots[-LOOP_BOOTS:]
    if len(recent) < LOOP_BOOTS or any(
        boot.image != recent[-1].image or boot.last.word in {JOINED, FAILED} for boot in recent
    ):
        return ""
    return f'keeps restarting with image {recent[-1].image}, after the stage "{STAGES[recent[-2].last.word]}"'


def record_stage(paths: BootPaths, node: str, words: dict[str, str]) -> Stage:
    """Record a node's progress report. Raises RefusedError if the stage is invalid, or OSError."""
    word = words.get("stage", "")
    try:
        uptime_s, image = float(words.get("uptime", "")), int(words.get("image", ""))
    except ValueError:
        uptime_s, image = -1.0, -1
    if word not in STAGES or not 0 <= uptime_s < 1e9 or not 0 <= image < 1e9:
        raise RefusedError("invalid boot stage report", code="boot-not-admitted")
    stage = Stage(
        word=word,
        at=time.time(),
        uptime_s=uptime_s,
        text=collapse_to_line(words.get("text", ""), TEXT_CHARS_MAX),
    )
    boots = read_boots(paths, node)
    if word == "first" or not boots:
        boots = (*boots, BootProgress(image=image, stages=(stage,)))[-BOOTS_MAX:]
    else:
        kept = tuple(each for each in boots[-1].stages if each.word != word)  # a retry repeats a stage
        stages = sorted((*kept, stage), key=lambda each: each.uptime_s)  # a busy server reorders reports
        boots = (*boots[:-1], BootProgress(image=image, stages=tuple(stages)))
    file = _get_boot_history_path(paths, node)
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    replace_file(file, json.encode(boots))
    return stage


def _get_boot_history_path(paths: BootPaths, node: str) -> Path:
    return Path(paths.boot_progress_dir, quote(node, safe=""))
