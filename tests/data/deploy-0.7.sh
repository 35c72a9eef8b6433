#!/bin/sh -e
# Apply what has changed in prod.yaml since the last successful run. Arguments go to `onevalue apply`.
# Copy this script into your repository, and run it after each merge, one job at a time. See docs/guides/git.md.
git fetch -qf origin tag applied tag started
if ! git merge-base --is-ancestor started HEAD; then
    echo "Not deployed: this commit does not descend from the tag 'started'. Run the newest job." >&2
    exit 1
fi
git push -qf origin HEAD:refs/tags/started
git show applied:prod.yaml > applied.yaml
onevalue apply prod.yaml --base applied.yaml --prune --warnings-as-errors \
    -m "$(git log -1 --format='%h %<(45,trunc)%s' | sed 's/ *$//')" "$@"
git push -qf origin HEAD:refs/tags/applied
