#!/bin/sh
# Read the document from standard input, and restart the program unless it already runs that release.
set -e
release=$(jq -r .release)
test -d "releases/$release" || exit 1
echo "RELEASE=$release" > new.env
cmp -s new.env app.env && systemctl --user is-active --quiet app && exit
mv new.env app.env
systemctl --user restart app
