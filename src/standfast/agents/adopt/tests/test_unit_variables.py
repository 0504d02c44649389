"""Which variables of a unit the proposal reports as lost."""

from standfast.agents.adopt.looking import list_unit_only_env_variables

SLAPD_DEFAULTS = """SLAPD_CONF=
SLAPD_USER="openldap"
SLAPD_GROUP="openldap"
SLAPD_PIDFILE=
SLAPD_SERVICES="ldap:/// ldapi:///"
SLAPD_SENTINEL_FILE=/etc/ldap/noslapd
SLAPD_OPTIONS=""
"""


def test_variables_that_debian_13_turns_into_options_of_slapd_are_not_lost(tmp_path):
    file = tmp_path / "slapd"
    file.write_text(SLAPD_DEFAULTS + "KRB5_KTNAME=/etc/ldap/keytab\n")
    unit = {"EnvironmentFiles": f"{file} (ignore_errors=no)"}
    assert list_unit_only_env_variables(unit, "openldap") == ["KRB5_KTNAME"]


def test_empty_options_of_smbd_are_not_lost():
    assert list_unit_only_env_variables({"Environment": "SMBDOPTIONS= TZ=UTC"}, "samba") == ["TZ"]
