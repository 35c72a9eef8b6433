#!/bin/sh
# Post each conflict that has not been posted yet.
set -e
status=$(onevalue status --json)
printf '%s' "$status" | jq -r '
    (.lost[] | "Conflict: \(.by.author) overwrote the change of \(.path) by \(.author) (generation \(.generation))"),
    (.possibly_lost[] | "The merge with \(.) may have overwritten changes: see onevalue status")' > conflicts.new
sort -o conflicts.new conflicts.new
touch conflicts.posted
new=$(comm -13 conflicts.posted conflicts.new)
[ -z "$new" ] || ./post.sh "$new"
mv conflicts.new conflicts.posted
