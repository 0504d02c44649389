"""Descriptors that pass through a channel stay with the process that received them."""

import os

from standfast.lab import channel, client_protocol


def test_received_descriptor_is_not_inherited_by_a_machine_that_boots() -> None:
    ours, theirs = channel.create_socket_pair()
    with ours, theirs:
        channel.send(ours, client_protocol.GetStatus(), (ours.fileno(),))
        _, (descriptor,) = channel.receive(theirs)
        try:
            assert not os.get_inheritable(descriptor)
        finally:
            os.close(descriptor)
