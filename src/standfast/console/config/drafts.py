"""Drafts of cluster.conf, stored per user and cluster until they are activated or discarded.

A draft may contain a newly entered password. It stays in the console's database, which only the console's system user
can read. Browsers receive only masked text.
"""

from collections.abc import Callable, Iterable
from hashlib import sha256

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.checks.findings import Finding, render_finding
from standfast.conf.edit.masks import mask_secrets, restore_secrets
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_or_report
from standfast.console.http_errors import RequestError
from standfast.console.store.database import Database
from standfast.console.store.records import Records, pin_released_name
from standfast.errors import ConfError

FILE = "cluster.conf"
OFFLINE = "/offline"  # in place of a cluster id, for the file that a user edits without a cluster
UNDONE_MAX = 20  # undo depth
UNDONE_CHARS_MAX = 1_000_000  # total size of the undo history
DRAFTS_MAX = 200  # the least recently changed draft is evicted
DRAFT_MS_MAX = 30 * 24 * 3600 * 1000  # after its last change


class Draft(Struct, frozen=True, kw_only=True):
    """An edited copy of configuration `version`. `steps` describes the changes.

    `past` holds the texts before the most recent steps, and `base` the text of the original version.
    `comment` is what the user last entered in the review. `preferences` has the services whose preferred node was chosen
    in the constraint form, each with the index of the first such step; the activation moves them.
    """

    version: int
    text: str
    steps: tuple[str, ...] = ()
    past: tuple[str, ...] = ()
    base: str = ""
    comment: str = ""
    preferences: dict[str, int] = {}

    def add_edit(self, text: str, step: str) -> Draft:
        """Return the draft after one more step."""
        if text == self.text:
            return self
        past = (*self.past, self.text)[-max(1, min(UNDONE_MAX, UNDONE_CHARS_MAX // len(self.text))) :]
        return replace(self, text=text, steps=(*self.steps, step), past=past)

    def undo_last_edit(self) -> Draft:
        """Return the draft without its last step, as far as that is still known."""
        if not self.past:
            return self
        kept = {name: index for name, index in self.preferences.items() if index < len(self.steps) - 1}
        return replace(self, text=self.past[-1], steps=self.steps[:-1], past=self.past[:-1], preferences=kept)

    @property
    def document(self) -> Document:
        """The parsed draft; raises RequestError."""
        return parse_draft_text(self.text)

    @property
    def shown(self) -> str:
        """The text for people, without passwords."""
        return mask_secrets(self.document)


@pin_released_name("KeptDraft")
class StoredDraft(Struct, frozen=True, kw_only=True):
    """A draft in the database."""

    cluster: str
    account: str
    changed_ms: int
    draft: Draft


class DraftStore:
    """All drafts."""

    def __init__(self, database: Database, clock_ms: Callable[[], int]) -> None:
        """Store drafts in `database`."""
        self._records = Records(database, StoredDraft)
        self._clock_ms = clock_ms

    def get(self, cluster: str, account: str) -> Draft | None:
        """Return a user's draft for a cluster, or None."""
        kept = self._records.get(_build_record_key(cluster, account))
        return None if kept is None or self._is_expired(kept) else kept.draft

    def list_pending(self, account: str, clusters: Iterable[str]) -> list[tuple[str, Draft]]:
        """Return each of the clusters for which the user's draft has changes, with that draft."""
        drafts = ((cluster, self.get(cluster, account)) for cluster in clusters)
        return [(cluster, draft) for cluster, draft in drafts if draft and draft.steps]

    def put(self, cluster: str, account: str, draft: Draft) -> None:
        """Keep a draft in place of the last one; raises StoreError."""
        kept = StoredDraft(cluster=cluster, account=account, changed_ms=self._clock_ms(), draft=draft)
        self._records.put(_build_record_key(cluster, account), kept)
        every = self._records.all()
        for key in sorted(every, key=lambda key: every[key].changed_ms)[:-DRAFTS_MAX]:
            self._records.remove(key)

    def discard(self, cluster: str, account: str) -> None:
        """Forget a draft."""
        self._records.remove(_build_record_key(cluster, account))

    def discard_matching(self, *, cluster: str = "", account: str = "") -> None:
        """Delete all drafts of a removed cluster or user."""
        for key, kept in self._records.all().items():
            if cluster == kept.cluster or account == kept.account or self._is_expired(kept):
                self._records.remove(key)

    def _is_expired(self, kept: StoredDraft) -> bool:
        return self._clock_ms() - kept.changed_ms > DRAFT_MS_MAX


def _build_record_key(cluster: str, account: str) -> str:
    return f"{cluster}\n{account}"


def hash_text(text: str) -> str:
    """Return a short digest that identifies a text."""
    return sha256(text.encode()).hexdigest()[:16]


def restore_request_secrets(text: str, old: Document) -> str:
    """Replace the masks in a client's text with the old file's secrets; raises RequestError."""
    try:
        return restore_secrets(text, old)
    except ConfError as error:
        raise RequestError(str(error), code=error.code) from error


def restore_draft_secrets(draft: Draft, text: str) -> str:
    """Restore the draft's secrets in text that was edited in masked form; raises RequestError."""
    whole = restore_request_secrets(text, draft.document)
    parse_draft_text(whole)
    return whole


def parse_draft_text(text: str) -> Document:
    """Parse the text of a draft; raises RequestError if it is malformed."""
    document = parse_or_report(text.encode())
    if isinstance(document, Finding):
        raise RequestError(render_finding(FILE, document), code="config-refused")
    return document


Change = Callable[[Document], str]
"""An edit, which returns the new text of a draft."""
