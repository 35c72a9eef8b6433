"""What a node needs to know about its X.509 certificates. A chain begins with the node's own certificate."""

from collections.abc import Sequence

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from service_identity import CertificateError, VerificationError
from service_identity.cryptography import verify_certificate_hostname, verify_certificate_ip_address

from onevalue.common.addresses import is_numeric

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


def is_valid_at(chain: Chain, now: float) -> bool:
    return all(
        certificate.not_valid_before_utc.timestamp() <= now < certificate.not_valid_after_utc.timestamp()
        for certificate in certification_path(chain)
    )


def has_same_issuer(old: Chain, new: Chain, authorities: Chain) -> bool:
    """Return whether those who trust the old chain's CA also trust the new chain. A CA's name alone proves nothing."""
    if not old or not new or _is_issued_by(old[0], old[0]):
        return False
    if _issuer_names(old) != _issuer_names(new):  # also if an intermediate certificate was left out
        return False
    _, *issuers = certification_path(old, authorities)
    if issuers:
        return _is_issued_by(new[0], issuers[0])
    key_id = _issuer_key_id(old[0])
    return key_id is not None and key_id == _issuer_key_id(new[0])


def has_same_anchors(old: Chain, new: Chain, trusted: Chain) -> bool:
    """Return whether the old chain leads to trusted CAs, and the new chain to all of them.

    So another intermediate of a trusted root passes, unless the old intermediate is itself among the trusted CAs.
    """
    anchors = _anchors(old, trusted)
    return bool(anchors) and old[0] not in trusted and anchors <= _anchors(new, trusted)


def lost_names(old: Chain, new: Chain) -> list[str]:
    """Return the host names and addresses for which only the old certificate is valid."""
    if not old or not new:
        return []
    unlisted = _names(old[0]) - _names(new[0])
    return sorted(name for name in unlisted if not is_valid_for(new[0], name))  # a wildcard may cover it


def is_valid_for(certificate: x509.Certificate, host: str) -> bool:
    verify = verify_certificate_ip_address if is_numeric(host) else verify_certificate_hostname
    try:
        verify(certificate, host)
    except (CertificateError, VerificationError, ValueError):
        return False
    return True


def _anchors(chain: Chain, trusted: Chain) -> set[x509.Certificate]:
    anchors: set[x509.Certificate] = set()
    for certificate in certification_path(chain):
        anchors.update(issuer for issuer in trusted if _is_issued_by(certificate, issuer))
    return anchors


def _names(certificate: x509.Certificate) -> set[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (x509.ExtensionNotFound, ValueError):  # OpenSSL's clients then use the common name
        common_names = certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
        return {str(name.value).lower() for name in common_names}
    return {str(name.value).lower() for name in names if isinstance(name, x509.DNSName | x509.IPAddress)}


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (InvalidSignature, UnsupportedAlgorithm, TypeError, ValueError):
        return False
    return True


def _issuer_names(chain: Chain) -> set[x509.Name]:
    return {certificate.issuer for certificate in certification_path(chain)}


def _issuer_key_id(certificate: x509.Certificate) -> bytes | None:
    try:
        return certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except (x509.ExtensionNotFound, ValueError):
        return None
