#!/bin/sh
# Read the document from standard input. Update HAProxy's running map, and the file for its next start.
# Only true and false are accepted, so that a value cannot inject a command.
# The script retries, because the watcher would run it again only at the next write.
set -e
on=$(jq .checkout)
case $on in true | false) ;; *) exit 1 ;; esac
echo "checkout $on" > switches.map
for pause in 0 1 2 4; do
    sleep $pause
    answer=$(echo "set map switches.map checkout $on" | socat - ./admin.sock) && [ -z "$answer" ] && exit
done
echo "HAProxy did not take it: $answer" >&2
exit 1
