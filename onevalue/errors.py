"""The public import path of this package's exceptions: `from onevalue.errors import ClientError`."""

# ruff: noqa: PLC0414  # by `as` type checkers know that the names are for others

from onevalue.common.errors import AgentError as AgentError
from onevalue.common.errors import AwayError as AwayError
from onevalue.common.errors import BlindWriteError as BlindWriteError
from onevalue.common.errors import BusyError as BusyError
from onevalue.common.errors import ClientError as ClientError
from onevalue.common.errors import ConditionFailedError as ConditionFailedError
from onevalue.common.errors import ConfigError as ConfigError
from onevalue.common.errors import ConflictError as ConflictError
from onevalue.common.errors import ExhaustedError as ExhaustedError
from onevalue.common.errors import ForbiddenError as ForbiddenError
from onevalue.common.errors import InDoubtError as InDoubtError
from onevalue.common.errors import InputError as InputError
from onevalue.common.errors import InvalidResponseError as InvalidResponseError
from onevalue.common.errors import JournalError as JournalError
from onevalue.common.errors import KeyChangeError as KeyChangeError
from onevalue.common.errors import LocalProtocolError as LocalProtocolError
from onevalue.common.errors import MislabelledError as MislabelledError
from onevalue.common.errors import NoJsonError as NoJsonError
from onevalue.common.errors import NotDurableError as NotDurableError
from onevalue.common.errors import NotReadyError as NotReadyError
from onevalue.common.errors import OneValueError as OneValueError
from onevalue.common.errors import OptionError as OptionError
from onevalue.common.errors import OutcomeOpenError as OutcomeOpenError
from onevalue.common.errors import OvertakenError as OvertakenError
from onevalue.common.errors import PatchError as PatchError
from onevalue.common.errors import RefusedError as RefusedError
from onevalue.common.errors import RemoteProtocolError as RemoteProtocolError
from onevalue.common.errors import SchemaError as SchemaError
from onevalue.common.errors import TooLargeError as TooLargeError
from onevalue.common.errors import UnconfirmedError as UnconfirmedError
from onevalue.common.errors import UndecipherableError as UndecipherableError
from onevalue.common.errors import UnfitValueError as UnfitValueError
from onevalue.common.errors import UnreachableError as UnreachableError
from onevalue.common.errors import WriteRefusedError as WriteRefusedError
