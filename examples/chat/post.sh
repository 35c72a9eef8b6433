#!/bin/sh
# Post one change, or the text of the first argument, to the webhook in HOOK.
# The message is plain text, so it cannot mention anyone. curl's -K keeps the secret URL out of `ps`.
set -e
body=$(jq -n --arg given "$1" '
    (if $given == "" then "\(env.ONEVALUE_AUTHOR): \(env.ONEVALUE_MESSAGE)\n\(env.ONEVALUE_CHANGES)" else $given end)[:3000]
    | {text: (gsub("&"; "&amp;") | gsub("<"; "&lt;") | gsub(">"; "&gt;")), mrkdwn: false,
       blocks: [{type: "section", text: {type: "plain_text", text: .}}]}')
printf '%s' "$body" |
    curl -qfsS -m 10 --retry 5 -o /dev/null -H 'Content-Type: application/json' -d @- -K /dev/fd/3 3<<URL
url = "$HOOK"
URL
