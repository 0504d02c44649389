"""Converts the settings that only Pacemaker 1.x understood, in a CIB of a schema before 3.0."""

import re

from msgspec import structs

from standfast.pacemaker.cib import Cib, Resource, Setting, SettingSet

_PROPERTIES = frozenset(
    {
        *("no_quorum_policy", "symmetric_cluster", "stonith_enabled", "stonith_action", "startup_fencing"),
        *("default_resource_stickiness", "is_managed_default", "default_action_timeout"),
        *("stop_orphan_resources", "stop_orphan_actions", "transition_idle_timeout", "remove_after_stop"),
    }
)
_META_ATTRIBUTES = frozenset(
    {
        *("target-role", "is-managed", "resource-stickiness", "migration-threshold", "failure-timeout"),
        *("multiple-active", "allow-migrate", "globally-unique"),
        *("clone-max", "clone-node-max", "master-max", "master-node-max"),
    }
)


def apply_old_spellings(cib: Cib) -> Cib:
    """Rename properties that are spelled with underscores, and move meta attributes out of the parameters."""
    if not re.match(r"pacemaker-[012]\.", cib.schema):
        return cib
    return structs.replace(
        cib,
        properties=tuple(
            structs.replace(block, settings=tuple(map(_rename_property, block.settings)))
            for block in cib.properties
        ),
        resources=tuple(map(_move_meta_attributes, cib.resources)),
    )


def _rename_property(setting: Setting) -> Setting:
    return (
        structs.replace(setting, name=setting.name.replace("_", "-"))
        if setting.name in _PROPERTIES
        else setting
    )


def _move_meta_attributes(resource: Resource) -> Resource:
    def select(*, is_meta: bool) -> list[SettingSet]:
        return [
            structs.replace(block, settings=settings)
            for block in resource.parameters
            if (settings := tuple(one for one in block.settings if (one.name in _META_ATTRIBUTES) == is_meta))
        ]

    return structs.replace(
        resource,
        parameters=tuple(select(is_meta=False)),
        meta=(*resource.meta, *select(is_meta=True)),
        children=tuple(map(_move_meta_attributes, resource.children)),
    )
