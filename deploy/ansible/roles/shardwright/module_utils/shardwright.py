"""Readiness probe shared by this role's modules."""

import http.client
import ssl
import urllib.parse


def why_not_ready(url):
    """Returns why a /readyz URL is not ready, or None if it is."""
    parts = urllib.parse.urlsplit(url)
    # The probe sends no secret, and must also work while an expired certificate is being replaced.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    connection = http.client.HTTPSConnection(parts.netloc, timeout=5, context=context)
    try:
        connection.request("GET", parts.path)
        response = connection.getresponse()
        body = response.read(1000).decode(errors="replace").strip()
        return None if response.status == 200 else f"{response.status} {body}"
    except (OSError, http.client.HTTPException) as error:
        return str(error)
    finally:
        connection.close()
