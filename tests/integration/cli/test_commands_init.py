"""`onevalue init`, which creates a key and tokens, and `onevalue completion`."""

import contextlib
import re
import shlex
import ssl
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import indent
from unittest.mock import patch

import pytest

from onevalue.cli.init import command as init
from onevalue.cli.subcommand import CommandError
from onevalue.common.security.secret_files import key_file
from onevalue.common.security.tokens import Right, token_file
from onevalue.node.options.http_endpoint import read_http
from tests.lab.every_option import variables as variables_of_options
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.manual.blocks import blocks_of


def shake_hands(directory: Path, host: str) -> None:
    """Verify the directory's certificate as a strict client of `host` does."""
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(directory / "onevalue.crt", directory / "onevalue.tls-key")
    trusting = ssl.create_default_context(cafile=directory / "onevalue.crt")
    trusting.verify_flags |= ssl.VERIFY_X509_STRICT
    requests, responses = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = trusting.wrap_bio(responses, requests, server_hostname=host)
    for side in (client, serving.wrap_bio(requests, responses, server_side=True)):
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()


class InitTests(CommandTestCase):
    def setUp(self) -> None:
        super().setUp()
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.key, self.tokens = self.directory / "onevalue.key", self.directory / "onevalue.tokens"

    def init(self, *arguments: str) -> str:
        status, out, err = self.run_("init", "--dir", str(self.directory), *arguments)
        assert (status, err, self.asked) == (0, "", [])
        return out

    def test_the_files_are_private_and_valid(self) -> None:
        out = self.init()
        assert {path.stat().st_mode & 0o777 for path in self.directory.iterdir()} == {0o600}
        assert [len(key) for key in key_file(self.key).read()] == [32]
        assert self.key.read_text().strip() not in out

    def test_the_write_token_is_only_in_a_file_that_is_not_copied(self):
        out = self.init("--join", "192.0.2.77")
        own = self.directory / "onevalue-admin.token"
        token = own.read_text().strip()
        assert (own.stat().st_mode & 0o777, token in self.tokens.read_text() + out) == (0o600, False)
        assert token_file(self.tokens).read().right_of(token.encode()) is Right.WRITE
        assert f"scp -p {self.key} {self.tokens} 192" in out
        assert all(f"onevalue set .example=1 --token-file {own}\n" in each for each in (out, self.init()))
        assert "digest" in self.usage("get", "--token-file", str(self.tokens))

    def test_it_uses_the_token_that_an_interrupted_run_left(self):
        self.init()
        before = self.tokens.read_text()
        self.tokens.unlink()
        self.init()
        assert self.tokens.read_text() == before
        self.tokens.unlink()
        (self.directory / "onevalue-admin.token").write_text("")
        assert "onevalue-admin.token" in self.usage("init", "--dir", str(self.directory))
        assert not self.tokens.exists()

    def test_a_token_file_in_clear_text_is_kept_and_used(self):
        self.init()
        for path in self.directory.glob("*.token"):
            path.unlink()
        self.tokens.write_text("write 0123456789abcdef\nread fedcba9876543210\n")
        before = {path: path.read_text() for path in self.directory.iterdir()}
        assert f"onevalue set .example=1 --token-file {self.tokens}\n" in self.init()
        assert {path: path.read_text() for path in self.directory.iterdir()} == before

    def test_the_read_token_may_only_read_and_is_only_in_its_own_file(self):
        out = self.init()
        token = (self.directory / "onevalue-read.token").read_text().strip()
        assert token_file(self.tokens).read().right_of(token.encode()) is Right.READ
        assert token not in self.tokens.read_text() + out

    def test_for_an_existing_token_file_it_prints_the_line_of_the_read_token(self):
        before = "write 0123456789abcdef\n"
        self.tokens.touch(0o600)
        self.tokens.write_text(before)
        _, _, err = self.run_("init", "--dir", str(self.directory))
        assert self.tokens.read_text() == before
        self.tokens.write_text(before + err.rpartition(": ")[2])
        token = (self.directory / "onevalue-read.token").read_text().strip()
        assert token_file(self.tokens).read().right_of(token.encode()) is Right.READ

    def test_the_certificate_is_valid_only_for_the_nodes_and_the_proxy(self):
        self.init("--certificate", "--join", "192.0.2.77:7947,[2001:db8::7]", "--proxy", "Flags.example")
        for host in ("192.0.2.77", "2001:db8::7", "flags.example", "localhost", "127.0.0.1", "onevalue"):
            shake_hands(self.directory, host)
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(self.directory, "192.0.2.78")

    def test_the_printed_ports_follow_the_address_family(self):
        for host, everywhere in [("192.0.2.77", "0.0.0.0"), ("2001:db8::7", "::")]:
            for tls in ([], ["--certificate"]):
                out = self.run_("init", *tls, "--join", host, "--proxy", "p", "--dir", str(self.directory))[1]
                [command] = [shlex.split(line) for line in out.splitlines() if "onevalue run" in line]
                for option in {"--http", "--flagd", "--flagd-proxied", "--ofrep-public"} & set(command):
                    assert read_http(command[command.index(option) + 1]).host == everywhere

    def test_only_the_certificate_is_readable_by_others(self):
        self.init("--certificate")
        assert [path.name for path in self.directory.iterdir() if path.stat().st_mode & 0o077] == ["onevalue.crt"]

    def test_a_certificate_that_lacks_a_host_is_kept_with_a_warning(self):
        self.init("--certificate")
        before = {path: path.read_text() for path in self.directory.iterdir()}
        _, _, err = self.run_("init", "--certificate", "--join", "192.0.2.77", "--dir", str(self.directory))
        assert "does not list 192.0.2.77" in err
        assert {path: path.read_text() for path in self.directory.iterdir()} == before

    def test_an_unusable_certificate_is_refused_before_any_file_is_created(self):
        command = ("init", "--certificate", "--dir", str(self.directory))
        assert "invalid host name" in self.usage(*command, "--join", "192.0.2.77", "--proxy", "a" * 64)
        (self.directory / "onevalue.crt").touch()
        assert "without onevalue.tls-key" in self.usage(*command)
        (self.directory / "onevalue.tls-key").touch()
        assert "no PEM certificate" in self.usage(*command)
        assert not self.key.exists()

    def test_existing_files_are_kept(self) -> None:
        first = self.init()
        before = self.key.read_bytes(), self.tokens.read_bytes()
        assert self.init().partition("\n\n")[2] == first.partition("\n\n")[2]
        assert (self.key.read_bytes(), self.tokens.read_bytes()) == before
        self.key.chmod(0o644)
        assert "chmod 600" in self.usage("init", "--dir", str(self.directory))

    def test_each_cluster_gets_its_own_name(self) -> None:
        """It is derived from the key, unless one is given."""
        names = set()
        for _ in range(2):
            names.add(self.init().partition("--cluster-name ")[2].split()[0])
            self.key.unlink()
        assert len(names) == 2
        assert "--cluster-name" in self.usage("init", "--cluster-name", "a/b", "--dir", str(self.directory))

    def test_the_advice_fits_the_hosts(self) -> None:
        """Copying a file onto itself would empty it, so the advice skips this host."""
        self.directory = self.directory / "a b"
        lines = self.init(
            "--cluster-name", "eu shop", "--join", "127.0.0.1:7947,192.0.2.77", "--join", "[2001:db8::7]:1"
        ).splitlines()
        directory = self.directory
        files = f"'{directory}/onevalue.key' '{directory}/onevalue.tokens'"
        run = f"onevalue run --key-file '{directory}/onevalue.key' --token-file '{directory}/onevalue.tokens'"
        assert [line.strip() for line in lines if line.startswith("    ")] == [
            f"scp -p {files} '192.0.2.77:{directory}/'",
            f"scp -p {files} '[2001:db8::7]:{directory}/'",
            f"{run} --cluster-name 'eu shop' --join '127.0.0.1:7947,192.0.2.77,[2001:db8::7]:1'",
            "export ONEVALUE_URL='http://127.0.0.1:8080,http://192.0.2.77:8080,http://[2001:db8::7]:8080'",
            f"onevalue set .example=1 --token-file '{directory}/onevalue-admin.token'",
            f"onevalue get --token-file '{directory}/onevalue-read.token'",
            "export ONEVALUE_CACHE_DIR=~/.cache/onevalue-values",
            f"onevalue token create ann --write .shop --token-file '{directory}/onevalue-admin.token'",
        ]

    def test_clients_and_browsers_can_use_each_node(self):
        out = self.init("--certificate", "--join", "localhost,192.0.2.77")
        assert "ONEVALUE_URL=https://localhost:8080,https://192.0.2.77:8080 ONEVALUE_CA_FILE=" in out
        assert "--host-names localhost --" in out
        assert "--cluster-size 2" in out

    def test_the_service_needs_no_options_for_files_in_etc(self) -> None:
        arguments = ("--join", "10.0.0.1,10.0.0.2", "--cluster-name", "shop")
        elsewhere = self.init(*arguments)
        with patch.object(init, "SERVICE_DIRECTORY", self.directory):
            etc = self.init(*arguments)
        settings = "    echo ONEVALUE_JOIN=10.0.0.1,10.0.0.2 >> /etc/default/onevalue\n"
        settings += "    echo ONEVALUE_CLUSTER_NAME=shop >> /etc/default/onevalue\n"
        assert f"{settings}    systemctl restart onevalue\n" in etc
        assert "systemctl" not in elsewhere

    def test_with_a_proxy_it_prints_the_commands_of_the_manual(self):
        blocks = [block.code for block in blocks_of("docs/operations/proxies.md")]
        [command] = [code for code in blocks if code.startswith("onevalue init")]
        [service] = [code for code in blocks if "systemctl restart onevalue" in code]
        with patch.object(init, "SERVICE_DIRECTORY", self.directory):
            out = self.init(*command.split()[2:])
        assert indent(service, "    ") in out
        [run] = [line.split() for line in out.splitlines() if line.startswith("    onevalue run")]
        options = dict(zip(run[2::2], run[3::2], strict=True))
        assert options.pop("--key-file") == str(self.key)
        assert options.pop("--token-file") == str(self.tokens)
        variables = {variables_of_options()[option.removeprefix("--")]: text for option, text in options.items()}
        assert variables == dict(re.findall(r"echo (\w+)=(\S+)", service))

    def test_a_proxy_needs_a_host_name_and_hosts(self):
        in_directory = ("init", "--dir", str(self.directory))
        for proxy in ("", "https://flags.example", "flags.example:8080", "a b", "$(id)"):
            assert "not a host name" in self.usage(*in_directory, "--join", "192.0.2.77", "--proxy", proxy)
        assert "needs --join" in self.usage(*in_directory, "--proxy", "flags.example")
        assert list(self.directory.iterdir()) == []

    def test_usage_errors_create_no_file(self) -> None:
        assert "--join" in self.usage("init", "--join", "a:b", "--dir", str(self.directory))
        assert list(self.directory.iterdir()) == []
        self.key.write_text("")
        status, _, err = self.run_("init", "--dir", str(self.key))
        assert (status, "--dir" in err) == (1, True)

    def test_root_keeps_secrets_in_etc(self) -> None:
        with (
            patch.object(init, "create", side_effect=CommandError("read-only")) as make,
            patch("os.geteuid", return_value=0),
        ):
            self.run_("init")
            assert make.call_args_list[0].args[0] == Path("/etc/onevalue.key")
        self.environ["HOME"] = str(self.directory)
        with patch("os.geteuid", return_value=1):
            self.run_("init")
        assert self.key.exists()


class CompletionTests(CommandTestCase):
    def test_each_shell_completes_all_subcommands_and_options(self) -> None:
        for shell in ("bash", "zsh", "fish"):
            status, out, err = self.run_("completion", shell)
            assert (status, err) == (0, "")
            for word in ("force-leave", "max-stale", "join-timeout", "install"):
                assert word in out, (shell, word)
        assert "bash" in self.usage("completion", "sh")
