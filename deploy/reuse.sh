#!/bin/sh
# Runs a command in the present clone so that cargo reuses what other clones built in $CARGO_TARGET_DIR.
#
# Cargo compares modification times, not contents. Left alone it rebuilds everything in a fresh clone, and takes an older
# clone's sources for built when another clone built other sources later. So each run records the checksum and the time of
# every source file. When the clone is another one than last time, a file with the recorded checksum gets its recorded time
# back, and any other file gets the present time.
set -eu

record=$CARGO_TARGET_DIR/quorumfence-sources
# The directory's birth tells a new clone from an old one at the same path.
clone="$(stat -c '%d %i %w' .) $(pwd -P)"
export LC_ALL=C

sources() {
    find . \( -name .git -o -path ./target -o -samefile "$CARGO_TARGET_DIR" \) -prune -o -type f "$@"
}

is_recorded() {
    [ "$(head -n 1 "$record" 2>/dev/null)" = "$clone" ]
}

# Prints TIME CHECKSUM PATH for each file. A file that is saved meanwhile gets a time that is too new, never too old.
survey() {
    sums=$(mktemp)
    sources -exec sha256sum {} + >"$sums"
    sources -printf '%T@ %p\n' | awk '
        NR == FNR { sum[substr($0, 67)] = $1; next }
        { path = substr($0, length($1) + 2); print $1, sum[path], path }' "$sums" -
    rm "$sums"
}

write_record() {
    { echo "$clone" && survey; } >"$record.$$"
    mv "$record.$$" "$record"
}

adopt() {
    # The record says nothing about what was built after it, by plain cargo or by a run that was interrupted.
    # Clippy's results go too: they depend on the other clone's clippy.toml, by its absolute path.
    [ -e "$record" ] || touch -d @0 "$record"
    for unit in "$CARGO_TARGET_DIR"/*/.fingerprint/quorumfence-*; do
        [ -d "$unit" ] || continue
        if [ -n "$(find "$unit" -newer "$record" -print -quit)" ] || grep -qsF /clippy.toml "$unit"/dep-*; then
            rm -r "$unit"
        fi
    done
    sources -exec touch {} +
    # Older times would hide changes from a build directory of this clone's own.
    if [ ! -d target ]; then
        survey | awk '
            { file = substr($0, length($1) + 2) }
            FILENAME != "-" { time[file] = $1; next }
            file in time { print "@" time[file]; print substr(file, 66) }' "$record" - |
            xargs --no-run-if-empty --delimiter '\n' --max-args 2 touch -d
    fi
    write_record
}

# Runs in one clone share the lock. A run in another clone waits until they have ended.
mkdir -p "$CARGO_TARGET_DIR"
exec 9>"$record.lock"
flock --shared 9
while ! is_recorded; do
    if ! flock --exclusive --nonblock 9; then
        echo "waiting for a build in another clone that uses $CARGO_TARGET_DIR" >&2
        flock --exclusive 9
    fi
    is_recorded || adopt
    flock --shared 9
done

status=0
"$@" 9>&- || status=$?
write_record
exit "$status"
