"""What a cluster.conf asks of the messaging layer, with every default filled in."""

from standfast.conf.corosync.tests.corosync_texts import PAIR, cluster, messaging
from standfast.conf.messaging import (
    Algorithm,
    LinkMode,
    LinkSettings,
    Log,
    Messaging,
    QuorumDevice,
    Tls,
    Totem,
)
from standfast.conf.syntax.grammar import TOTEM_SETTINGS


def test_file_that_asks_for_nothing_gets_the_defaults() -> None:
    totem = Totem(token_coefficient_ms=650, settings=(("seqno_unchanged_const", 10),), is_tunable=True)
    assert messaging(cluster()) == Messaging(totem=totem)


def test_settings_of_the_messaging_layer_are_read() -> None:
    settings = {name: rule.least or 31 for name, rule in TOTEM_SETTINGS.items()} | {"consensus": 20_000}
    attributes = " ".join(f'{name}="{number}"' for name, number in settings.items())
    text = cluster(
        '<cman port="6000" keyfile="/k" wait_for_all="1" auto_tie_breaker="1" last_man_standing="1" shutdown_timeout="8"/>',
        f'<totem keyfile="/other" join="50" fail_recv_const="9" rrp_mode="Active" crypto_cipher="aes192" {attributes}',
        ' crypto_hash="sha384" token_coefficient="5"><interface knet_link_priority="4"/></totem>',
    )
    read = messaging(text)
    assert (read.port, read.keyfile, read.shutdown_timeout_ms) == (6000, "/k", 8)
    assert (read.wait_for_all, read.auto_tie_breaker, read.last_man_standing) == (True, True, True)
    totem = read.totem
    assert (totem.join_ms, totem.fail_recv_const, totem.consensus_ms) == (50, 9, 20_000)
    assert (totem.link_mode, totem.cipher, totem.hash) == (LinkMode.ACTIVE, "aes192", "sha384")
    assert totem.token_coefficient_ms == 5
    assert dict(totem.settings) | {"consensus": 20_000} == settings
    assert totem.links == (LinkSettings(number=0, priority=4),)


def test_key_of_totem_counts_where_cman_names_none() -> None:
    assert messaging(cluster('<cman keyfile=""/>', '<totem keyfile=" /k "/>')).keyfile == "/k"


def test_consensus_that_is_too_short_is_left_to_corosync() -> None:
    assert messaging(cluster('<totem consensus="11999"/>')).totem.consensus_ms is None


def test_device_in_the_network_has_its_defaults() -> None:
    assert messaging(cluster('<quorumd model="net" host=" q "/>', nodes=PAIR)).device == QuorumDevice(
        host="q", port=5403, algorithm=Algorithm.FFSPLIT, votes=1, tls=Tls.REQUIRED, tie_breaker="lowest"
    )


def test_device_in_the_network_is_read() -> None:
    text = cluster(
        '<cman quorum_dev_poll="7000"/>',
        '<quorumd model="net" host="q" port="99" algorithm="LMS" tls="On" tie_breaker="Highest"/>',
    )
    assert messaging(text).device == QuorumDevice(
        host="q",
        port=99,
        algorithm=Algorithm.LMS,
        votes=None,
        tls=Tls.ON,
        tie_breaker="highest",
        timeout_ms=7000,
    )


def test_quorum_disk_is_no_device_in_the_network() -> None:
    text = cluster('<totem token="30000"/><quorumd model="disk" label="q"/>')
    assert messaging(text).device is None


def test_daemon_named_corosync_wins_over_logging_and_unknown_words_are_absent() -> None:
    text = cluster(
        '<logging to_syslog="yes" syslog_priority="error" logfile_priority="loud" debug="on" to_logfile="no">',
        '<logging_daemon name="corosync" to_syslog="no" syslog_facility="LOCAL1"/>',
        '<logging_daemon name="fenced" syslog_facility="local2"/>',
        '<logging_daemon name="COROSYNC" subsys="wd" debug="off"/></logging>',
    )
    read = messaging(text)
    assert read.log == Log(
        to_syslog=False, to_logfile=False, syslog_facility="local1", syslog_priority="err", debug=True
    )
    assert read.log_subsystems == (Log(subsys="WD", debug=False),)
