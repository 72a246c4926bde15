#!/bin/sh
# Lints the shell and Python files of the present clone: shellcheck, ruff, and mypy on Python that is not a test.
# The files in deploy/lint-exempt.txt are left out. `deploy/packages.sh lint` installs the linters.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
# shellcheck source=deploy/target.sh
. "$root/deploy/target.sh"

# Prints the files, tracked or not yet, that have this extension or a first line which names such an interpreter.
files() {
    git -c core.quotePath=false ls-files --cached --others --exclude-standard |
        grep -vxF -f "$root/deploy/lint-exempt.txt" |
        while IFS= read -r file; do
            [ -f "$file" ] || continue
            case "${file##*/}" in
            *."$1") echo "$file" ;;
            *.*) ;;
            *) if head -n 1 "$file" | grep -aqE "^#!.*[/ ]($2)( |\$)"; then echo "$file"; fi ;;
            esac
        done
}

each() {
    xargs --no-run-if-empty --delimiter '\n' "$@"
}

# Without a checkout there would be no file, and so no finding.
git rev-parse --git-dir >/dev/null
failed=
files sh '(ba|da)?sh' | each shellcheck --external-sources || failed="$failed shellcheck"
files py 'python3?' | each "$cache/linters/bin/ruff" check --no-cache --quiet || failed="$failed ruff"
# One at a time: mypy refuses two scripts of the same name in one run.
files py 'python3?' | grep -vE '(^|/)(tests|fixtures)/' |
    each --max-args 1 "$cache/linters/bin/mypy" --strict --no-error-summary --cache-dir "$cache/mypy" || failed="$failed mypy"
if [ -n "$failed" ]; then
    echo "lint: findings of:$failed" >&2
    exit 1
fi
