#!/bin/sh
# Read the document from standard input, write checkout.map, and reload nginx.
# Only true and false are accepted, so that a value cannot inject configuration.
# The script retries, because the watcher would run it again only at the next write.
set -e
on=$(jq .checkout)
case $on in true | false) ;; *) exit 1 ;; esac
echo "default $on;" > checkout.map
for pause in 0 1 2 4; do
    sleep $pause
    nginx -p "$PWD" -c nginx.conf -s reload && exit
done
exit 1
