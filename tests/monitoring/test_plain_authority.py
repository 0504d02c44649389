"""A CA without the key usage extension is accepted, also with the strict default of Python 3.13."""

import ssl
import subprocess
from pathlib import Path

import pytest
from tests.monitoring.hook_receivers import run_receiver
from tests.monitoring.test_hook_delivery import NEWS

from standfast.alerting.webhook_delivery import HookTarget, post_webhook

ISSUE = """
openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout ca.key -out ca.pem
openssl req -x509 -newkey ed25519 -nodes -subj /CN=t -CA ca.pem -CAkey ca.key -keyout - \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE | cat >server.pem
"""


def test_webhook_trusts_a_plain_authority(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    subprocess.run(("sh", "-ec", ISSUE), cwd=tmp_path, capture_output=True, check=True)
    create_context = ssl.create_default_context

    def create_strict_context(**options: str) -> ssl.SSLContext:
        context = create_context(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_strict_context)
    monkeypatch.setattr(ssl, "_create_default_https_context", create_strict_context)
    with run_receiver(tmp_path / "server.pem") as chat:
        url = f"https://{chat.address}/slack"
        assert "CERTIFICATE_VERIFY_FAILED" in post_webhook(HookTarget(url=url), NEWS)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
        assert post_webhook(HookTarget(url=url), NEWS) == ""
        assert "mismatch" in post_webhook(HookTarget(url=url.replace("127.0.0.1", "localhost")), NEWS)
