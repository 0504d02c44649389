"""The list of an image's files, as it is signed and read back."""

import pytest

from standfast.boot.image.manifest import (
    ImageFile,
    Manifest,
    diff_package_versions,
    parse_manifest,
    render_manifest,
)
from standfast.errors import StandfastError

ROOT = ImageFile(name="root.squashfs", size=5, blake2b="a" * 128, is_layer=True)
KERNEL = ImageFile(name="vmlinuz", size=7, blake2b="b" * 128)
IMAGE = Manifest(
    number=3, made="2026-12-22T21:04:12Z", release="0.1", kernel="6.1.0-41-amd64", files=(ROOT, KERNEL)
)


def test_encoding_round_trips() -> None:
    assert parse_manifest(render_manifest(IMAGE), "manifest") == IMAGE
    assert IMAGE.layers == (ROOT,)


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b"standfast image 2\nnumber 3\n",
        b"standfast image 1\nnumber x\n",
        b"standfast image 1\nnumber 3\nlayer ../../etc/passwd 5 " + b"a" * 128 + b"\n",
        b"standfast image 1\nnumber 3\nfile vmlinuz 5\n",
        b"standfast image 1\nnumber 3\nfile vmlinuz -5 " + b"a" * 128 + b"\n",
        b"\xff\xfe",
    ],
)
def test_invalid_list_is_refused(text) -> None:
    with pytest.raises(StandfastError, match=r"^manifest: "):
        parse_manifest(text, "manifest")


def test_packages_that_differ_are_reported() -> None:
    assert diff_package_versions({"a": "1", "b": "1", "c": "1"}, {"b": "2", "c": "1", "d": "1"}) == (
        "- a 1",
        "  b 1 -> 2",
        "+ d 1",
    )
