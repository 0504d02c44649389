"""The TLS settings for connections to a site's own servers."""

import ssl


def create_client_context(cafile: str | None = None, cadata: str | None = None) -> ssl.SSLContext:
    """Return a context that verifies a server's name and certificate, by default with the system's CAs.

    By default, Python also enforces the RFC 5280 profile. That is turned off, because it rejects a CA from a plain
    `openssl req -x509`, which has no key usage extension.
    """
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags &= ~ssl.VerifyFlags.VERIFY_X509_STRICT
    return context
