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
clone="$(stat -c '%d %i %W' .) $(pwd -P)"

sources() {
    find . \( -name .git -o -path ./target -o -samefile "$CARGO_TARGET_DIR" -o ! -readable \) -prune -o -type f "$@"
}

is_recorded() {
    [ "$(head -n 1 "$record")" = "$clone" ]
}

# Prints TIME CHECKSUM PATH for each file, or for those that match the arguments, which are find's.
survey() {
    sums=$(mktemp)
    sources "$@" -exec sha256sum {} + >"$sums"
    sources "$@" -printf '%T@ %p\n' | awk '
        FILENAME != "-" { sum[substr($0, 67)] = $1; next }
        { path = substr($0, length($1) + 2); print $1, sum[path], path }' "$sums" -
    rm "$sums"
}

# Puts each surveyed file's recorded time in place of its own, or "now" if the record has another content for it.
recorded_times() {
    awk '
        { file = substr($0, length($1) + 2) }
        FILENAME != "-" { time[file] = "@" $1; next }
        { print (file in time ? time[file] : "now"), substr(file, 66) }' "$record" -
}

# Reads TIME PATH. In a clone that is not ours to write to, our crates are built again instead.
set_times() {
    sed 's/ /\n/' | xargs --no-run-if-empty --delimiter '\n' --max-args 2 touch --no-create --date 2>/dev/null || forget
}

# Makes cargo build our crates again: all, or those with a fingerprint file that matches the arguments, which are find's.
forget() {
    for unit in "$CARGO_TARGET_DIR"/*/.fingerprint/quorumfence-*; do
        if [ -d "$unit" ] && [ -n "$(find "$unit" -type f "$@" -print -quit)" ]; then
            rm -r "$unit"
        fi
    done
}

# A file that was replaced by an older one (mv, cp -p, tar) has changed too.
touch_replaced() {
    survey ! -newer "$record" | recorded_times | sed -n '/^now /p' | set_times
}

write_record() {
    { echo "$clone" && survey; } >"$record.$$"
    mv "$record.$$" "$record"
}

adopt() {
    # Clippy's results depend on the other clone's clippy.toml, by its absolute path.
    forget -name 'dep-*' -exec grep -qF /clippy.toml {} ';'
    if [ -d target ]; then
        # Older times would hide changes from this clone's own build directory.
        forget
    else
        survey | recorded_times | set_times
    fi
    write_record
}

# Runs in one clone share the lock. The first of them finds it free, and brings the record up to date.
enter() {
    if flock --exclusive --nonblock 9; then
        [ -e "$record" ] || touch --date @0 "$record"
        # The record says nothing about what was built after it: by plain cargo, or by a run that was killed.
        forget -newer "$record"
        is_recorded || adopt
    fi
    flock --shared 9
}

mkdir -p "$CARGO_TARGET_DIR"
exec 9>"$record.lock"
enter
is_recorded || echo "waiting for a run in another clone that uses $CARGO_TARGET_DIR" >&2
until is_recorded; do
    flock --unlock 9
    sleep 1
    enter
done
touch_replaced

# The lock is held, and the record written, until the command has ended, also when a signal ends it.
trap : INT TERM HUP
status=0
"$@" 9>&- || status=$?
touch_replaced
write_record
exit "$status"
