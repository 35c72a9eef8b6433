"""`onevalue flag --rule NAME --where CONDITION`: check these options, and turn them into the edit of one rule."""

import argparse
import shlex

from onevalue.cli.inputs.value_arguments import key_name
from onevalue.cli.subcommand import CommandError, UsageError, printable
from onevalue.document.paths import Path, find
from onevalue.document.values import Value
from onevalue.flags.controls import written_audience
from onevalue.flags.rule_edits import RuleEdit, conditions_patch
from onevalue.flags.shapes import ENABLED_FOR, RULES


def check_rule_options(options: argparse.Namespace) -> None:
    if options.rule is None:
        if options.where:
            raise UsageError("--where is a condition of a rule, so name one, as in --rule pro_germany")
        return
    if isinstance(options.to, bool):
        raise UsageError("on and off switch the whole flag. For one rule, pass 100% or 0%")
    if options.add or options.remove or options.exclude:
        raise UsageError("--add, --exclude and --remove do not change a rule. Pass its new condition with --where")
    if options.for_s and options.to is None:
        raise UsageError("with --for, a rule needs a percentage, such as 100%. A new rule goes back to 0% afterwards")
    if options.to is None and not options.where:
        removal = shlex.quote(printable(f"{key_name(rule_path(options))}=null"))
        raise UsageError(f"--rule needs a percentage or --where. To remove the rule: onevalue set {removal}")


def rule_path(options: argparse.Namespace) -> Path:
    return (*options.path, ENABLED_FOR, RULES, options.rule)


def rule_edit(options: argparse.Namespace, flag: Value) -> RuleEdit:
    patch = conditions_patch(find(flag, (ENABLED_FOR, RULES, options.rule), None), options.where)
    if options.to is not None:
        patch["percent"] = options.to
    return RuleEdit(options.rule, patch)


def refuse_bare_percentage(path: Path, flag: Value, percents: tuple[float, ...]) -> None:
    """Raise CommandError if all of a flag's percentages are in rules. One beside them would launch it to the world."""
    audience = written_audience(flag, ENABLED_FOR)
    names = [name for name, rule in audience.rules.items() if rule.share is not None]
    if audience.percent or not names:
        return
    steps = ",".join(f"{percent:g}%" for percent in percents)
    of_rule = shlex.join(["onevalue", "flag", key_name(path), steps, "--rule", names[0]])
    of_all = shlex.join(["onevalue", "set", f"{key_name((*path, ENABLED_FOR, 'percent'))}={percents[0]:g}"])
    raise CommandError(
        f"{key_name(path)} has percentages only in its rules, and this one would apply to all users."
        " Nothing was written.\n"
        f"  For a rule:     {printable(of_rule)}\n"
        f"  For all users:  {printable(of_all)}"
    )
