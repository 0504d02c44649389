"""Recognizes dropped large packets without ICMP, from corosync's retransmissions.

corosync resends a missing message at every token rotation. When that begins, knet is set to its smallest packet size and
then told to discover the size again. It keeps the small size until it has a result, so a wrong guess corrects itself.

Pure. Source: exec/totemsrp.c of corosync 3.1.7; libknet/threads_pmtud.c of kronosnet 1.25.
"""

KNET_MTU_MIN = 576  # the size with which knet itself starts
RETRANSMISSIONS_MIN = 30  # between two readings
HOLD_S = 2.0  # until knet has certainly applied the smallest size
DISCOVERY_S = 10.0  # on a working path, discovery takes less than a second


class RetransmissionTracker:
    """Decides on `knet_mtu`, which is None while the configured value applies, and 0 during discovery.

    `is_confirmed` means that knet has not found the previous packet size again.
    """

    def __init__(self) -> None:
        self._total: int | None = None
        self._began_s = 0.0
        self._previous_payload = 0
        self.knet_mtu: int | None = None
        self.is_confirmed = False

    def record_reading(self, now_s: float, total: int, payload: int, *, has_other_cause: bool) -> None:
        """Record corosync's total of retransmissions, and knet's smallest payload size among the connected links."""
        is_storm = self._total is not None and total - self._total >= RETRANSMISSIONS_MIN
        self._total = total
        if is_storm and not has_other_cause:
            if self.knet_mtu is None:
                self._previous_payload = payload
            self.knet_mtu, self._began_s = KNET_MTU_MIN, now_s
        elif self.knet_mtu is not None and now_s - self._began_s >= HOLD_S:
            self.knet_mtu = 0
            if now_s - self._began_s >= DISCOVERY_S:
                self.is_confirmed = 0 < payload < self._previous_payload and not has_other_cause
                self.knet_mtu = 0 if self.is_confirmed else None
