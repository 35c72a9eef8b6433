"""The route that previews a change in the web UI.

It is internal, and writes nothing: the web UI sends the PATCH itself, or calls override_routes.py.
"""

from collections.abc import Callable
from contextlib import nullcontext
from typing import NamedTuple

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.common.errors import ForbiddenError, InputError, NoJsonError, SchemaError
from onevalue.common.scheduling.work_budget import OverBudgetError, WorkBudget
from onevalue.document.diffs import Difference, differences, within_lists
from onevalue.document.paths import (
    ABSENT,
    Path,
    PathError,
    find,
    is_within,
    leaves,
    patch_at,
    patched,
    path_of,
    path_text,
    with_key,
)
from onevalue.document.values import VALUE_DEPTH_MAX, VALUE_SIZE_MAX, Value, canonical, is_same, parse_value
from onevalue.features.schedules.described_forecasts import DescribedForecasts, Fields
from onevalue.features.schedules.rehearsals import Rehearsals
from onevalue.features.web_ui.edits.conditional_writes import conditions_of, is_stored_as_shown
from onevalue.features.web_ui.edits.confirmations import serialize_review
from onevalue.features.web_ui.edits.copying import FlagCopy
from onevalue.features.web_ui.edits.exception_edits import (
    EXCEPTION_ACTIONS,
    plan_exception,
    plan_removal,
    with_generated_flags,
)
from onevalue.features.web_ui.edits.flag_edits import FLAG_ACTIONS, alternative_to, plan_for
from onevalue.features.web_ui.edits.key_edits import rebased, setting, switching
from onevalue.features.web_ui.edits.outcomes import (
    beside_forecasts,
    in_words,
    outcome_of_override,
    with_general_warnings,
)
from onevalue.features.web_ui.edits.overrides import layer_at, repeating_override
from onevalue.features.web_ui.edits.parent_edits import Reviewed, possible_parents, reviewed_documents
from onevalue.features.web_ui.edits.pasting import NOTHING_TO_PASTE, paste_label, plan_paste
from onevalue.features.web_ui.edits.plans import Plan, keeping_rules_whole, rule_at
from onevalue.features.web_ui.edits.publishing import (
    PUBLISHING_ACTIONS,
    plan_publishing,
    with_unlisting,
    without_empty_list,
)
from onevalue.features.web_ui.edits.schedule_edits import SCHEDULE_ACTIONS, advice_for, offer_to_turn_off, plan_schedule
from onevalue.features.web_ui.feed.descriptions import narrate
from onevalue.features.web_ui.lost_writes import LostWrite, LostWrites
from onevalue.features.web_ui.rows.standing_kills import standing_kills
from onevalue.features.web_ui.user_check import evaluation
from onevalue.flags.browser_flags import browser_list_path
from onevalue.flags.controls import flag_around
from onevalue.flags.review.change_review import Asked
from onevalue.flags.rule_edits import require_existing_rules
from onevalue.flags.switching import depends_on_rules, why_still_on, with_switches, with_twins
from onevalue.store.countdown import timer_id
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.rebasing import ends_rollout
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.web.access import Access
from onevalue.web.openapi.builders import OBJECT, response
from onevalue.web.requests import Body
from onevalue.web.responses import ProblemError, facts_of, respond_json
from onevalue.web.router import Level, operation
from onevalue.web.server.factory import BODY_SIZE_MAX
from onevalue.web.writes.options import author_of, ttl_of
from onevalue.web.writes.reviews import UNFINISHED, Reviews, unfinished_fields
from onevalue.writing.authorization import Authorizer
from onevalue.writing.options import WriteOptions
from onevalue.writing.writer import Writer

_QUESTIONS = ("copy", "evaluate", "find_write", "forecast", "kills", "narrate", "possible_parents", "review")
ACTIONS = (
    "set",
    "add",
    "remove",
    "on",
    "off",
    "keep",
    "extend",
    "end",
    "paste",
    *FLAG_ACTIONS,
    *EXCEPTION_ACTIONS,
    *PUBLISHING_ACTIONS,
    *SCHEDULE_ACTIONS,
    *_QUESTIONS,
)
"""What a user can do to a key. `keep`, `extend` and `end` refer to its override."""

DIFFERENCES_SHOWN_MAX = 20
SMALL_EDIT_LENGTH_MAX = 16_384  # characters that the user has entered

TOO_LARGE = "this is too large for the web UI. Split it, or use the command `onevalue`"


class _Request(NamedTuple):
    path: Path
    action: str
    text: str
    authorizer: Authorizer | None
    budget: WorkBudget
    author: str
    for_s: float


class PreviewRoutes:
    app = Klein()

    def __init__(
        self,
        *,
        store: Store,
        writer: Writer,
        access: Access,
        reviews: Reviews,
        forecasts: DescribedForecasts,
        rehearsals: Rehearsals,
        lost_writes: LostWrites,
        wall_clock: Callable[[], float],
        has_public_port: bool,
    ) -> None:
        self._store = store
        self._writer = writer
        self._access = access
        self._reviews = reviews
        self._forecasts = forecasts
        self._rehearsals = rehearsals
        self._lost_writes = lost_writes
        self._wall_clock = wall_clock
        self._has_public_port = has_public_port

    @app.route("/v1/page/preview", methods=["POST"])
    @operation(
        Level.READ,
        "previewChange",
        "Internal: preview a change of one key",
        success=response("the merge patch and its effect", OBJECT),
        failures=(409,),
        parameters=("author", "for"),
        body="KeyChange",
    )
    async def preview(self, request: IRequest) -> bytes:
        """Respond with the merge patch for a change of one key, its effect, and what speaks against it."""
        budget = self._reviews.new_budget()
        body = Body(request, ("path", "action", "text", "base", "user"), BODY_SIZE_MAX)
        try:
            if body.text("action") == "find_write":
                return respond_json(request, await self._find_write(request, body, budget))
            with nullcontext() if _is_small_edit(body) else budget.enforced():
                preview = await self._preview(request, body, budget)
        except OverBudgetError:
            raise ProblemError(413, TOO_LARGE) from None
        return respond_json(request, preview)

    async def _find_write(self, request: IRequest, body: Body, budget: WorkBudget) -> dict[str, object]:
        with budget.enforced():
            write = LostWrite.parse(body.text("text"), self._access.comment_on(request))
        found = await self._lost_writes.find(write, self._store.current, self._reviews.new_budget)
        return {"written": None if found is None else {**facts_of(found), "node": found.origin}}

    async def _preview(self, request: IRequest, body: Body, budget: WorkBudget) -> dict[str, object]:
        state = self._store.current
        action = body.text("action")
        text = body.optional("text", (str,), "")
        if action == "narrate":
            return {"writes": narrate(state.value, text)}
        base = body.optional("base", (str,), None)
        for_s = ttl_of(request, strict=False)
        if action == "review":
            return await self._review_of_value(state, text, base, for_s, budget)
        pasted = FlagCopy.parse(text) if action == "paste" else None
        path = pasted.path if pasted else path_in(body)
        is_first_key = action in {"create", "create_segment", "paste"} and state.is_placeholder
        if not (isinstance(state.value, dict) or is_first_key):
            raise ProblemError(409, "the document is not an object, so it has no keys")
        authorizer = self._access.dry_run_authorizer_of(request)
        author = author_of(request, self._access)
        asked = _Request(path, action, text, authorizer, budget, author=author, for_s=for_s)
        if action == "forecast":
            return {"forecasts": await self._rehearsals.of_text(state, path, text, author, for_s)}
        if action in _QUESTIONS:
            return _answer_about_key(state, path, body)
        preview = await self._preview_of_change(state, asked, base, pasted)
        return beside_forecasts(with_general_warnings(preview), action)

    async def _preview_of_change(
        self, state: State, asked: _Request, base: str | None, pasted: FlagCopy | None
    ) -> dict[str, object]:
        if asked.action == "end":
            return await self._preview_of_end(state, asked)
        if asked.action == "extend":
            return await self._preview_of_extension(state, asked)
        try:
            plan, warnings = plan_paste(state, pasted) if pasted else self._plan(state, asked, base)
        except NoJsonError as error:
            raise ProblemError(400, error.what, extras={"excerpt": error.excerpt}) from None
        return await self._preview_of(state, asked, plan, warnings)

    async def _review_of_value(
        self, state: State, text: str, undone_tag: str | None, for_s: float, budget: WorkBudget
    ) -> dict[str, object]:
        """Review a whole value, as in an undo or the JSON editor."""
        with budget.if_affordable():
            new = parse_value(text.encode(), VALUE_SIZE_MAX)
            forecasts = await self._rehearsals.of_document(state, new, undone_tag, for_s)
            review = self._reviews.of_plan(state, new, old=state.value)
            in_undo = serialize_review(review, forecasts, action="undo")["warnings"]
            return {**serialize_review(review, forecasts), "undo_warnings": in_undo, "forecasts": forecasts}
        return _unfinished_review([])

    def _plan(self, state: State, request: _Request, base: str | None) -> tuple[Plan, list[str]]:
        path, action, text, *_ = request
        if action not in FLAG_ACTIONS:
            return _plan(state, path, action, text, base)
        return plan_for(state, path, action, text), []

    async def _preview_of(self, state: State, request: _Request, plan: Plan, warnings: list[str]) -> dict[str, object]:
        """First compute all that the write needs. The checks follow, as far as the budget lasts."""
        path, action, _, authorizer, budget, author, for_s = request
        preview: dict[str, object] = {}
        if action == "remove":
            preview["temporary_patch"] = canonical(plan.patch).decode()  # a key that returns must be public again
        if action in {"remove", "remove_exception", "unpublish"}:
            with budget.if_affordable():
                plan = await self._with_leftovers(state, request, plan)
        switch = patch_at(path, action == "on")
        switched = plan.patch
        if action == "off":
            twins = with_twins(switch, state.value, state.newest)
            extended = plan._replace(patch=with_key(twins, path, find(plan.patch, path)))
            plan = await self._extended_if_allowed(plan, extended, authorizer)
            if still_on := why_still_on(patched(state.value, plan.patch), path):
                preview["unfinished"] = still_on
                warnings.append(still_on)
        plan = keeping_rules_whole(state, plan)
        patch = plan.whole
        new = patched(state.value, patch)
        reviewed = reviewed_documents(state.value, new, path)
        named = [key for key, _ in leaves(patch) if key]  # an empty patch does not name the whole document
        preview |= {
            "path": path_text(path),
            "generation": state.generation,
            "patch": canonical(plan.sent.whole).decode(),
            **_differences_at(_shown_scope(path, action, named), state.value, new),
            "refusal": None,
            **_unfinished_review(warnings),
            "effects": reviewed.effects,
            "ends_rollout": state.stage is not None and ends_rollout(state.stage, state.value, new, named),
        }
        if action == "paste":
            preview |= {"label": "Paste unchecked"} if patch else {"advice": NOTHING_TO_PASTE}
        if plan.edit is not None and plan.edit.step is not None:
            preview["advice"] = advice_for(plan.edit.step)
        conditions = conditions_of(state, plan._replace(read=plan.read or (flag_around(state.value, path),)))
        with budget.if_affordable():
            if not plan.read and is_stored_as_shown(state, patch, new, named):
                conditions = {}
            preview |= await self._refusal(request, patched(state.value, plan.sent.whole), named)
            preview |= in_words(reviewed.old, reviewed.new, path, action)
            if action == "paste":
                preview["label"] = paste_label(state, patch, path)
            patches = [plan.sent.base, plan.patch] if for_s and plan.base and plan.patch else [plan.sent.whole]
            preview["forecasts"] = forecasts = await self._rehearsals.of_patches(state, path, patches, author, for_s)
            preview |= self._review(state, reviewed, request, plan, warnings, forecasts)
            preview |= offer_to_turn_off(path, plan.edit, forecasts)
        if action in {"on", "off"} and with_switches(switch, state.value, state.newest) == switched:
            return preview | {"patch": canonical(switch).decode()}  # the node plans it again, on its newest state
        return preview | conditions

    async def _refusal(self, request: _Request, new: Value, named: list[Path]) -> dict[str, object]:
        try:
            await self._writer.dry_run().change(lambda _: new, WriteOptions(authorizer=request.authorizer), named)
        except SchemaError as error:  # the only refusal that the web UI offers to force
            if request.action == "schedule":  # forcing would only add a step that cannot happen
                raise InputError(error.reason) from None
            schema = self._writer.schema
            if schema is not None and schema.is_violated_at(request.path, new):
                return {"refusal": error.reason, "own_refusal": error.reason}
            return {"refusal": error.reason}
        except ForbiddenError as error:
            if request.action != "paste":
                raise
            raise ForbiddenError(f"{error}. Send the copied text to a colleague who may") from None
        return {}

    async def _preview_of_end(self, state: State, request: _Request) -> dict[str, object]:
        """The request's `text` is the id of the override's timer. The preview has `ends` instead of a patch."""
        path, _, timer, authorizer, budget, *_ = request
        layer = layer_at(state, path, timer)
        new = Layers.of(state).ending(layer).visible
        preview: dict[str, object] = {
            "path": path_text(path),
            "generation": state.generation,
            "ends": timer_id(layer[0].timer),
            **_differences_at(rule_at(path) or path, state.value, new),
            "refusal": None,
            **_unfinished_review([]),
            "ends_rollout": state.stage is not None and ends_rollout(state.stage, state.value, new),
        }
        with budget.if_affordable():
            try:
                await self._writer.dry_run().end_overrides(layer, WriteOptions(authorizer=authorizer))
            except SchemaError as error:
                preview["refusal"] = error.reason
            reviewed = reviewed_documents(state.value, new, path)
            preview |= outcome_of_override(reviewed.old, reviewed.new, path)
            preview["forecasts"] = forecasts = await self._rehearsals.of_ending(state, path, layer)
            preview |= self._review(state, reviewed, request, Plan({}), [], forecasts)
        return preview

    async def _preview_of_extension(self, state: State, request: _Request) -> dict[str, object]:
        """The request's `for_s` is the time to add. The preview has the resulting end as `until`."""
        for_s = self._forecasts.extended_ttl(state, request.path, request.for_s)
        keeping = request._replace(action="keep", for_s=for_s)
        plan, warnings = self._plan(state, keeping, None)
        return await self._preview_of(state, keeping, plan, warnings) | {"until": self._wall_clock() + for_s}

    async def _with_leftovers(self, state: State, request: _Request, plan: Plan) -> Plan:
        """Extend a removal to the keys that only served what it removes."""
        path, action, _, authorizer, *_ = request
        if action == "remove":
            plan = await self._extended_if_allowed(plan, with_unlisting(state, plan), authorizer)
        if action in {"remove", "unpublish"}:
            plan = await self._extended_if_allowed(plan, without_empty_list(state, path, plan), authorizer)
        if action in {"remove", "remove_exception"}:
            plan = await self._extended_if_allowed(plan, with_generated_flags(state.value, plan), authorizer)
        return plan

    async def _extended_if_allowed(self, plan: Plan, extended: Plan, authorizer: Authorizer | None) -> Plan:
        """Return the plan that also changes related keys, unless the node would refuse it. The rest must still work."""
        patch = extended.patch
        if patch == plan.patch:
            return plan
        named = [key for key, _ in leaves(patch)]
        try:
            options = WriteOptions(authorizer=authorizer)
            await self._writer.dry_run().change(lambda value: patched(value, patch), options, named)
        except ForbiddenError, SchemaError:
            return plan
        return extended

    def _review(
        self, state: State, shown: Reviewed, request: _Request, plan: Plan, of_form: list[str], forecasts: list[Fields]
    ) -> dict[str, object]:
        """`of_form` has the warnings that concern only the web UI's form."""
        path, action, text, *_ = request
        edit = plan.edit
        review = self._reviews.of_plan(state, shown.new, old=shown.old, asked=Asked(path, edit) if edit else None)
        listed = serialize_review(review, forecasts, path, action, has_public_port=self._has_public_port)
        fields: dict[str, object] = {**listed, "warnings": [*of_form, *listed["warnings"]]}
        fields["effects"] = [*listed["effects"], *shown.effects]
        if review.surprises and edit and edit.rule and (found := alternative_to(state.value, path, edit.rule, text)):
            fields["alternative"] = found
        return fields


def _answer_about_key(state: State, path: Path, body: Body) -> dict[str, object]:
    text = body.optional("text", (str,), "")
    match body.text("action"):
        case "evaluate":
            return evaluation(state.value, path, body.optional("user", (str,), ""), text)
        case "possible_parents":
            return {"names": possible_parents(state.value, path)}
        case "kills":
            return {"kills": standing_kills(state, path, text)}
        case _:
            return {"text": FlagCopy.of(state, path).text}


def _is_small_edit(body: Body) -> bool:
    """Return whether a request may be a kill switch. It always gets its patch, which costs no more than the write."""
    length = sum(len(body.optional(name, (str,), "")) for name in ("path", "text", "base"))
    return length <= SMALL_EDIT_LENGTH_MAX and body.text("action") not in _QUESTIONS


def _unfinished_review(of_form: list[str]) -> dict[str, object]:
    return {**unfinished_fields(), "warnings": [*of_form, UNFINISHED.text], "effects": [], "notes": []}


def _differences_at(scope: Path, old: Value, new: Value) -> dict[str, object]:
    found = [*within_lists(differences(value_at(old, scope), value_at(new, scope), scope))]
    return {"differences": [*map(_serialize, found[:DIFFERENCES_SHOWN_MAX])], "differences_count": len(found)}


def _shown_scope(path: Path, action: str, named: list[Path]) -> Path:
    """Return the key whose differences a preview shows. If exceptions change, that is the whole group."""
    if action == "off" and not all(is_within(key, [path]) for key in named):  # it includes a key that hides the flag
        return ()
    if action == "paste":  # it includes segments
        return ()
    if action in EXCEPTION_ACTIONS or (action == "remove" and len(named) > 1):
        return path[:-1]
    if action in PUBLISHING_ACTIONS:
        return browser_list_path(path)
    return rule_at(path) or path


def _plan(state: State, path: Path, action: str, text: str, base: str | None) -> tuple[Plan, list[str]]:
    """Return the patches for an action other than FLAG_ACTIONS, and warnings about them."""
    if action in EXCEPTION_ACTIONS:
        return plan_exception(state, path, action, text), []
    if action in PUBLISHING_ACTIONS:
        return plan_publishing(state, path, is_public=action == "publish"), []
    if action in SCHEDULE_ACTIONS:
        return plan_schedule(state.value, path, action, text), []
    if action == "remove":
        return plan_removal(state.value, path), []
    if action in {"set", "add"}:
        require_existing_rules(state.value, [path])
    if action == "set" and base is not None:
        patch, overwritten = _edit(state, path, base, text)
        keys = map(path_text, overwritten[:DIFFERENCES_SHOWN_MAX])
        # A flag in flagd's format is turned off in its rules, so new rules would overwrite a kill since the preview.
        read = (path,) if depends_on_rules(find(patch, path, None)) else ()
        return Plan(patch, read=read), [f"this overwrites someone's change of {key}" for key in keys]
    read = (path,) if action == "keep" else ()  # Keep on must not overwrite a kill since the preview
    return Plan(_patch_for(state, path, action, text), read=read), []


def path_in(body: Body) -> Path:
    text = body.text("path").strip()
    try:
        path = path_of(text if text.startswith(".") else f".{text}")
    except PathError as error:
        raise ProblemError(400, str(error)) from None
    if not 0 < len(path) <= VALUE_DEPTH_MAX:
        raise ProblemError(400, f"a key has 1 to {VALUE_DEPTH_MAX} names, such as shop.checkout")
    return path


def _patch_for(state: State, path: Path, action: str, text: str) -> Value:
    match action:
        case "add" if value_at(state.value, path) is not ABSENT:
            raise InputError(f"{path_text(path)} exists already")
        case "set" | "add":
            return setting(state.value, path, parse_value(text.encode(), VALUE_SIZE_MAX))
        case "on" | "off":
            return switching(state, path, on=action == "on")
        case "keep":
            return repeating_override(state, path)
    raise InputError(f"action must be one of {', '.join(ACTIONS)}")


def _edit(state: State, path: Path, base: str, text: str) -> tuple[Value, list[Path]]:
    """Return the patch for an editor that was opened with `base`, and the keys at which it overwrites later changes."""
    before = parse_value(base.encode(), VALUE_SIZE_MAX) if base else ABSENT
    current = value_at(state.value, path)
    new, overwritten = rebased(before, parse_value(text.encode(), VALUE_SIZE_MAX), current, path)
    if is_same(new, current):
        return {}, overwritten
    return setting(state.value, path, new), overwritten


def _serialize(difference: Difference) -> dict[str, str]:
    texts = {side: canonical(value).decode() for side, value in difference.sides.items()}
    return {"path": path_text(difference.path), **texts}
