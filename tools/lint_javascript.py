"""`make lint`: run ESLint and Prettier on JavaScript and TypeScript, and `tsc` on onevalue/ and client/node/.

The files in tools/javascript/exempt.txt are skipped. The Makefile installs the linters into the Python environment.
"""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from build_provider import compiled

CLONE = Path(__file__).parents[1]
EXEMPT = CLONE / "tools/javascript/exempt.txt"
LINTERS = Path(sys.prefix, "javascript")
SOURCE = "onevalue/"
PATTERNS = ("*.js", "*.jsx", "*.mjs", "*.cjs", "*.ts")

ESLINT = ("eslint", "--config", str(LINTERS / "eslint.config.mjs"), "--max-warnings=0")
PRETTIER = ("prettier", "--print-width=118", "--log-level=warn")
TSC = ("tsc", "--checkJs", "--noEmit", "--strict", "--skipLibCheck", "--target", "es2023", "--module", "preserve")


def all_scripts() -> set[str]:
    """Return the JavaScript files that git does not ignore, including those that are not committed yet."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *PATTERNS]
    names = subprocess.check_output(command, cwd=CLONE, text=True).split("\0")
    return {name for name in names if (CLONE / name).is_file()}


def exempt_scripts() -> set[str]:
    lines = EXEMPT.read_text(encoding="utf-8").splitlines()
    return {line for line in lines if not line.startswith("#")}


def passes(linter: str, *arguments: str, cwd: Path = CLONE) -> bool:
    command = [LINTERS / "node_modules/.bin" / linter, *arguments]
    return subprocess.run(command, cwd=cwd, check=False).returncode == 0


def types_pass(scripts: set[str], exempt: set[str]) -> bool:
    """Check a copy of the source. tsc also checks every imported file, so the exempt ones are marked there."""
    sources = {name for name in scripts if name.startswith(SOURCE)}
    checked = sorted(sources - exempt)
    if not checked:
        return True
    with tempfile.TemporaryDirectory() as directory:
        for name in sources:
            code = (CLONE / name).read_bytes()
            if name in exempt:
                code = b"// @ts-nocheck\n" + code
            copy = Path(directory, name)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(code)
        return passes(*TSC, *checked, cwd=Path(directory))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--format", action="store_true", help="only rewrite the files with Prettier")
    options = parser.parse_args()
    scripts = all_scripts()
    exempt = exempt_scripts()
    if deleted := sorted(exempt - scripts):
        sys.exit(f"remove the files that do not exist from {EXEMPT.relative_to(CLONE)}: {', '.join(deleted)}")
    checked = sorted(scripts - exempt)
    if options.format:
        results = [passes(*PRETTIER, "--write", *checked)]
    else:
        results = [passes(*ESLINT, *checked), passes(*PRETTIER, "--check", *checked), types_pass(scripts, exempt)]
        compiled()  # raises with the errors of tsc
    if not all(results):
        sys.exit(1)


if __name__ == "__main__":
    main()
