"""The fence actions on a device that switches power: each change is verified by asking the device again."""

import time
from enum import StrEnum
from typing import Protocol

from standfast.agents.contract import log_line
from standfast.agents.fence import fence_agent
from standfast.linux.waiting import pause, wait_until

POLL_MS = 100  # interval between power state queries

POWER_ACTIONS = (
    "on",
    "off",
    "reboot",
    "status",
    "list",
    "list-status",
    "monitor",
    "metadata",
    "validate-all",
)


class Power(StrEnum):
    """The power state of a plug."""

    ON = "on"
    OFF = "off"


class PowerDevice(Protocol):
    """A device with plugs. Each method raises FenceError when the device fails, refuses or does not answer in time."""

    def power(self, plug: str) -> Power:
        """Ask for the state of a plug."""
        ...

    def switch(self, plug: str, wanted: Power) -> None:
        """Request a power change, which may complete after this returns."""
        ...

    def plugs(self) -> tuple[str, ...]:
        """Return the names of all plugs."""
        ...


def perform_power_action(
    device: PowerDevice, action: str, options: fence_agent.Options, streams: fence_agent.Streams
) -> int:
    """Perform one of POWER_ACTIONS and return the exit code."""
    plug = options.get(fence_agent.PLUG.name, "")
    match action:
        case "monitor":
            device.plugs()
        case "list":
            for name in device.plugs():
                log_line(streams.out, f"{name},")
        case "list-status":
            for name in device.plugs():
                log_line(streams.out, f"{name},,{device.power(name).upper()}")
        case "status":
            state = device.power(plug)
            log_line(streams.out, f"Status: {state.upper()}")
            return fence_agent.FenceExit.SUCCESS if state is Power.ON else fence_agent.FenceExit.OFF
        case "on":
            _ensure_power_state(device, plug, Power.ON, options, streams)
        case "off":
            pause(fence_agent.read_seconds_option(options, fence_agent.DELAY))
            _ensure_power_state(device, plug, Power.OFF, options, streams)
        case "reboot":
            pause(fence_agent.read_seconds_option(options, fence_agent.DELAY))
            _reboot(device, plug, options, streams)
        case _:
            raise fence_agent.FenceError(f"Unrecognised action '{action}'")
    return fence_agent.FenceExit.SUCCESS


def _ensure_power_state(
    device: PowerDevice, plug: str, wanted: Power, options: fence_agent.Options, streams: fence_agent.Streams
) -> None:
    if device.power(plug) is wanted:
        log_line(streams.out, f"Success: Already {wanted.upper()}")
        return
    _switch_and_verify(device, plug, wanted, options)
    log_line(streams.out, f"Success: Powered {wanted.upper()}")


def _reboot(
    device: PowerDevice, plug: str, options: fence_agent.Options, streams: fence_agent.Streams
) -> None:
    if device.power(plug) is Power.ON:
        _switch_and_verify(device, plug, Power.OFF, options)
    try:
        _switch_and_verify(device, plug, Power.ON, options)
    except fence_agent.FenceError as error:  # the node was verified to be off, so fencing has succeeded
        log_line(streams.err, f"Timed out waiting to power ON: {error}")
    log_line(streams.out, "Success: Rebooted")


def _switch_and_verify(device: PowerDevice, plug: str, wanted: Power, options: fence_agent.Options) -> None:
    """Switch a plug and wait until the device confirms the new state."""
    limit_s = fence_agent.read_seconds_option(options, fence_agent.POWER_TIMEOUT)
    deadline_s = time.monotonic() + limit_s
    device.switch(plug, wanted)
    if not wait_until(lambda: device.power(plug) is wanted, deadline_s - time.monotonic(), POLL_MS / 1000):
        raise fence_agent.FenceError(f"plug '{plug}' is not {wanted.upper()} after {limit_s:.0f} s")
