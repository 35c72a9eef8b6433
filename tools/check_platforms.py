"""Check that each library that an installer chooses for another platform has a wheel, so users need no compiler."""

import sys

from tools.commands import output

PLATFORMS = ("x86_64-apple-darwin", "aarch64-apple-darwin", "x86_64-pc-windows-msvc")
MACOS = "15.0"
"""The newest google-re2 has no wheel for earlier versions; see docs/reference/limits.md."""


def resolve(platform: str, *options: str) -> set[str]:
    uv = ("env", f"MACOSX_DEPLOYMENT_TARGET={MACOS}", sys.executable, "-m", "uv")
    target = ("--python-version=3.14", f"--python-platform={platform}")
    return set(output(*uv, "pip", "compile", "setup.py", "--no-header", "--no-annotate", *target, *options).split())


def main() -> None:
    for platform in PLATFORMS:
        without_wheel = resolve(platform) - resolve(platform, "--only-binary=:all:")
        if without_wheel:
            sys.exit(f"{platform} cannot install these from wheels: {', '.join(sorted(without_wheel))}")
    print(f"all libraries have wheels for {', '.join(PLATFORMS)}")


if __name__ == "__main__":
    main()
