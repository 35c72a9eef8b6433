"""Messages that people and programs give to a write, and what all our callers must record for them."""

RECORDED_MESSAGES = {
    "connection refused\r\n\tIs the server running?\n": "connection refused Is the server running?",
    "INC-412\tcheckout": "INC-412 checkout",
    "a\x00b\x1bc\x7fd\x85e\u2028f\u2029g": "a b c d e f g",
    "\n": "",
    "broken by PR 412 (apply\t5d41402a..7d793037)": "broken by PR 412 [apply 5d41402a..7d793037]",
    "override expired": "Override expired",
    "障" * 100: "障" * 66,
    "x" * 100_000: "x" * 200,
    "two  spaces,\u3000👩\u200d🚒 & 5%": "two  spaces,\u3000👩\u200d🚒 & 5%",
}
