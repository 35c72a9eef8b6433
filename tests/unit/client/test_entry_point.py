"""The entry point tells a server from the scripts that import it."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.default_name import entry_point

ENTRY_POINTS = {
    "/srv/releases/42/bin/gunicorn app:app": "gunicorn",
    "/srv/releases/42/probe.py secret": "probe.py",
    "shop.mailer": "shop.mailer",
    "-c": "python",
    "manage.py migrate shop": "manage.py:migrate",
    "manage.py": "manage.py",
    "celery -A shop worker": "celery:worker",
    "celery --app=shop inspect ping": "celery:inspect",
    "flask --app app db upgrade": "flask:db",
}


class EntryPointTests(SynchronousTestCase):
    def test_it_is_the_program_and_a_known_subcommand(self):
        for command, expected in ENTRY_POINTS.items():
            assert entry_point(command.split()) == expected
