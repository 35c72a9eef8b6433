"""The `twistd onevalue` plugin. The service tree is in onevalue/tap.py; onevalue/daemon.py adds signals and systemd."""

from twisted.application.service import ServiceMaker

onevalue = ServiceMaker("OneValue", "onevalue.daemon", "Replicate one JSON document to all hosts.", "onevalue")
