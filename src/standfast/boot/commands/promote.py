"""standfast boot promote: makes a secondary boot server the primary one."""

from standfast.boot.apply_settings import apply_site
from standfast.boot.mirror import read_mirror_lag_s
from standfast.boot.server_programs import PORT, is_listening
from standfast.boot.settings_store import load_site, remove_mirror_setting
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import make_settings_error
from standfast.command_line.declaration import Command, Invocation, Option
from standfast.text import format_duration


@Command(
    "standfast boot promote",
    Option("--force", "Proceed even if the primary boot server is still running"),
    description="This server stops copying the primary, accepts changes of settings, and admits new machines.",
)
def main(args: Invocation, paths: BootPaths) -> int:
    """Stop mirroring, and serve as the primary."""
    site, say = load_site(paths), args.print_line
    if not site.mirror_of:
        say(f"{site.address} is already the primary boot server")
        return 0
    if not args.force and any(is_listening((site.mirror_of, port)) for port in (PORT, site.http_port)):
        raise make_settings_error(
            f"the primary boot server {site.mirror_of} is still running, and two primaries would diverge; "
            "shut it down first, or run: standfast boot promote --force"
        )
    age = format_duration(max(0, int(1000 * read_mirror_lag_s(paths, site))))
    apply_site(paths, remove_mirror_setting(paths), say)
    say(f"{site.address} is the primary boot server, with the settings that {site.mirror_of} had {age} ago")
    say(
        f"if {site.mirror_of} returns, remove its {paths.settings} and run there: standfast boot mirror {site.address}"
    )
    return 0
