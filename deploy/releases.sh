# shellcheck shell=sh
# Sourced by the scripts beside it: names the commit of each release, and unpacks it from the history of the clone `$root`.

#   commit_of_release RELEASE
commit_of_release() {
    case $1 in
    0.1.0) echo 39bf378 ;;
    0.2.0) echo 60be3b77 ;;
    0.3.0) echo c7145ad7 ;;
    0.4.0) echo fc3da68f ;;
    *)
        echo "there is no release '$1'; choose 0.1.0, 0.2.0, 0.3.0 or 0.4.0" >&2
        return 2
        ;;
    esac
}

#   unpack_release RELEASE DIRECTORY
unpack_release() (
    commit=$(commit_of_release "$1") || exit
    if ! git -C "${root:?}" cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "this clone lacks commit $commit, which is release $1; run 'git fetch --unshallow'" >&2
        exit 1
    fi
    mkdir -p "$2"
    git -C "$root" archive "$commit" | tar -x -C "$2"
)
