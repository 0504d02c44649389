"""Expected errors, with one class for each way in which a caller can react."""


class StandfastError(Exception):
    """An expected failure: its text says where, what is wrong and what to do; `code` is in docs/reference/errors.md."""

    def __init__(self, text: str, *, code: str, where: str = "", remedy: str = "", brief: str = "") -> None:
        """`where` and `remedy` may be given apart from the rest of the text, which is then kept as `problem`.

        `brief` replaces the whole message on a terminal.
        """
        located = f"{where}: {text}" if where else text
        super().__init__(f"{located}; {remedy}" if remedy else located)
        self.code, self.problem, self.remedy, self.brief = code, text, remedy, brief


class ConfError(StandfastError):
    """cluster.conf is invalid or unreadable."""


class AgentMetadataError(StandfastError):
    """A resource agent's metadata is unusable."""


class RefusedError(StandfastError):
    """The cluster or its engine refuses to admit this node."""


class NotQuorateError(StandfastError):
    """The node has no quorum."""


class UnreachableError(StandfastError):
    """A daemon is not running or does not respond."""


class EngineError(StandfastError):
    """The cluster engine failed or rejected a message, and the node cannot continue."""
