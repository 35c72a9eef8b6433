#!/bin/sh
# A program for `onevalue watch --exec`. It prints the flag as the conformance drivers do.
if ! jq --exit-status '.shop.parser | . == true or (.enabled_for?.percent // 0) > 0' >/dev/null; then
    echo "reads 0"
    exit
fi
echo "reads 1"
if [ "$EFFECT" = freeze ]; then
    sleep infinity
fi
[ "$EFFECT" = none ]
