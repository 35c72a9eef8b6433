"""What a node needs to know about its X.509 certificates. A chain begins with the node's own certificate."""

from collections.abc import Sequence

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from service_identity import CertificateError, VerificationError
from service_identity.cryptography import verify_certificate_hostname, verify_certificate_ip_address

from onevalue.common.net.addresses import is_numeric

Chain = Sequence[x509.Certificate]


def certification_path(chain: Chain, authorities: Chain = ()) -> list[x509.Certificate]:
    """Return the first certificate, its issuer, and so on. A file may also hold unrelated or superseded ones."""
    path = list(chain[:1])
    while path and not _is_issued_by(path[-1], path[-1]):
        unused = [candidate for candidate in (*chain, *authorities) if candidate not in path]
        issuers = [candidate for candidate in unused if _is_issued_by(path[-1], candidate)]
        if not issuers:
            break
        path.append(max(issuers, key=lambda issuer: issuer.not_valid_after_utc))
    return path


def up_to_root(path: Chain, roots: Chain) -> Chain:
    """Return the part of a certification path that a client with these roots checks. It stops at the first root."""
    for length, certificate in enumerate(path, 1):
        if certificate in roots:
            return path[:length]
        is_root_next = any(issuer in roots for issuer in path[length : length + 1])
        if not is_root_next and any(_is_issued_by(certificate, root) for root in roots):
            return path[:length]
    return path


def is_valid_at(path: Chain, now: float) -> bool:
    return all(
        certificate.not_valid_before_utc.timestamp() <= now < certificate.not_valid_after_utc.timestamp()
        for certificate in path
    )


def lost_names(old: Chain, new: Chain) -> list[str]:
    """Return the host names and addresses for which only the old certificate is valid."""
    if not old or not new:
        return []
    if old_names := _alternative_names(old[0]):
        unlisted = old_names - _alternative_names(new[0])
    else:  # OpenSSL's clients then use the common name, and the others have never accepted it
        unlisted = _common_names(old[0]) - (_alternative_names(new[0]) or _common_names(new[0]))
    return sorted(name for name in unlisted if not is_valid_for(new[0], name))  # a wildcard may cover it


def is_valid_for(certificate: x509.Certificate, host: str) -> bool:
    verify = verify_certificate_ip_address if is_numeric(host) else verify_certificate_hostname
    try:
        verify(certificate, host)
    except CertificateError, VerificationError, ValueError:
        return False
    return True


def _alternative_names(certificate: x509.Certificate) -> set[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        return set()
    return {str(name.value).lower() for name in names if isinstance(name, x509.DNSName | x509.IPAddress)}


def _common_names(certificate: x509.Certificate) -> set[str]:
    return {str(name.value).lower() for name in certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)}


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature, UnsupportedAlgorithm, TypeError, ValueError:
        return False
    return True
