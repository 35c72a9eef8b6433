"""The text of a PEM file, and the commands that convert other forms to PEM. The client uses this module too."""

NO_PEM_CERTIFICATE = (
    "contains no PEM certificate, or a damaged one."
    " Convert DER or a TRUSTED CERTIFICATE with `openssl storeutl -certs FILE > new.pem`,"
    " a .pfx or .p12 with `openssl pkcs12 -nodes -in FILE -out new.pem`,"
    " and a .p7b with `openssl pkcs7 -print_certs -in FILE -out new.pem` (add `-inform DER` if it is binary)"
)
DER_KEY_COMMAND = "openssl pkey -inform DER -in FILE -out new.key"
NO_PEM_KEY = (
    "contains no private key in PEM, or a damaged one."
    f" Convert DER with `{DER_KEY_COMMAND}`,"
    " and a .pfx or .p12 with `openssl pkcs12 -nodes -in FILE -out new.pem`"
)


def pem_text(data: bytes) -> str:
    """Return a file's ASCII without indentation or blank lines. OpenSSL silently skips an indented certificate.

    `decode_text` would lose certificates, because `cat` and PowerShell's `>>` join files of different encodings.
    UTF-16 only adds zeros to ASCII.
    """
    text = data.decode("ascii", "ignore").replace("\0", "")
    text = text.replace("-----BEGIN", "\n-----BEGIN")  # a joined file may have had no final newline
    return "\n".join(line.strip() for line in text.splitlines() if line.strip())
