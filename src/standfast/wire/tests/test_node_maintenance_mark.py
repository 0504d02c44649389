from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.syntax.attribute_syntax import VALUE_BYTES_MAX
from standfast.wire.node_maintenance import MaintenanceMark, build_maintenance_write, parse_mark


@given(st.booleans(), st.frozensets(st.text("ab %205:", min_size=1, max_size=9), max_size=9))
def test_mark_survives_its_attribute(keeps_standby, services):
    mark = MaintenanceMark(keeps_standby=keeps_standby, services=services)
    assert parse_mark(build_maintenance_write("a", mark).value) == mark
    assert not mark.covers("other")


def test_mark_of_too_many_services_covers_all():
    mark = MaintenanceMark(keeps_standby=True, services=frozenset(f"service:{n}" for n in range(1000)))
    value = build_maintenance_write("a", mark).value
    assert len(value) <= VALUE_BYTES_MAX
    assert (parse_mark(value).keeps_standby, parse_mark(value).covers("service:7")) == (True, True)
