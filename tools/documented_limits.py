"""The constant behind each row of docs/reference/limits.md, by the row's first cell. Modules are below `onevalue`.

Only a limit that users plan for has a row. Any other bound is explained beside its constant, and by its error message.
"""

CONSTANTS = {
    # The document
    "size of the document, as JSON without whitespace": "document.values.VALUE_SIZE_DEFAULT",
    "keys and list elements": "document.values.ITEMS_MAX",
    "levels of nesting": "document.values.VALUE_DEPTH_MAX",
    "characters of a new key's path": "flags.long_paths.KEY_PATH_LENGTH_MAX",
    "size of the document in a strict cluster": "document.values.SMALL_SIZE_MAX",
    "size of the document with `--force`, or after a merge": "document.values.VALUE_SIZE_MAX",
    "unresolved conflicts that are listed": "store.crdt.causal.CONFLICTS_MAX",
    # Overrides
    "pending writes with `--for`, of all authors": "store.crdt.overrides.TIMERS_MAX",
    "size of all overrides": "store.crdt.causal.OVERRIDES_SIZE_MAX",
    "pending writes in each author's reserve": "store.crdt.overrides.TIMERS_RESERVED",
    # Flags
    "size of a flagd provider's flags, or of the flags file": "flags.export.flagd_document.EXPORT_SIZE_MAX",
    "names in a flag's path": "flags.export.key_tree.PATH_DEPTH_MAX",
    "characters of a flag's path": "flags.export.key_tree.PATH_LENGTH_MAX",
    "rules of an audience or segment": "flags.audiences.rules.RULES_MAX",
    "conditions of a rule": "flags.audiences.rules.CONDITIONS_MAX",
    "variants of a flag": "flags.audiences.splits.VARIANTS_MAX",
    "steps that a rule in flagd's format may take": "flags.flagd.rule_cost.STEPS_MAX",
    # HTTP
    "connections of a node": "web.server.factory.CONNECTIONS_MAX",
    "percent of them for streams and long polls": "web.watch.admission.WATCHERS_PERCENT_MAX",
    "percent for the streams of browsers": "web.watch.admission.VISITORS_PERCENT_MAX",
    "percent for one address, such as a proxy": "common.net.connections_per_host.CONNECTIONS_PER_ADDRESS_PERCENT_MAX",
    "size of a request's body": "web.server.factory.BODY_SIZE_MAX",
    "idle time": "web.server.connection.IDLE_TIME_MAX_S",
    # History and tokens
    "writes that `history` and `undo` reach, by default": "node.options.config.HISTORY_MAX_DEFAULT",
    "size of a node's audit log": "features.audit.local_log.LOG_SIZE_MAX",
    "tokens in the token file": "common.security.tokens.TOKENS_MAX",
    "scoped tokens ever created": "features.tokens.ledger.ISSUED_MAX",
}
