# shellcheck shell=sh
# Sourced by deploy/test.sh: which tests belong to which lane, as filters of cargo-nextest.
#
# The gate runs every test that no lane names. A test belongs in a lane if it is slow, waits for a real timeout, assumes
# that a real timeout does not fire (an election's, a BMC's), or draws fresh seeds. CONTRIBUTING.md says when to run which.

unoptimised_lanes="consensus fencing cli web hosts storage openstack cloud processes security seeds soak"
optimised_lanes="upgrade package deploy"
lanes="$unoptimised_lanes $optimised_lanes install"

# Prints a filter for the tests of a binary whose names begin with one of the words.
tests_of() {
    binary=$1
    shift
    printf '(binary_id(=quorumfence-%s) & test(/^(%s)/)) | ' "$binary" "$(echo "$*" | tr ' ' '|')"
}

# Prints a filter for all tests of these binaries.
binaries() {
    printf 'binary_id(=quorumfence-%s) | ' "$@"
}

# Prints a filter for all tests of a binary but one, which is the gate's or another lane's.
all_but() {
    printf '(binary_id(=quorumfence-%s) - test(%s)) | ' "$1" "$2"
}

lane_filter() {
    case $1 in
    consensus)
        tests_of raft::cluster election:: membership:: identity:: version:: witness:: disk:: reads:: retention::
        tests_of node::cli members:: repeating:: operating::a_minority
        tests_of chaos linear::tests::crowds::ten_thousand_calls
        binaries chaos::linear
        ;;
    fencing)
        binaries drivers::ipmi drivers::redfish drivers::agent chaos::bmc node::demo_embedded
        tests_of drivers lab::remote::
        tests_of node-server loop_tests::
        tests_of node-core controller::leader::tests::
        tests_of node::cli devices:: drilling:: enrolling:: powering:: site::a_bmc site::a_host_joins site::only_prune \
            site::a_file_is_applied site::an_imported site::a_host_that_moves
        ;;
    cli)
        tests_of node::cli seen::a_person_sees conditions:: doctoring:: measuring:: auditing::the_reason_for_taking \
            reloading::a_connection_is_used_again service::a_service_manager_hears_no_sign \
            watching::connections_that_say_nothing watching::a_controller_is_ready_while
        tests_of node::readme every_command_of_the_readme
        ;;
    web)
        tests_of node::web browser::an_operator browser::the_demos console::a_follower console::a_stopped_guest dashboard:: notify::a_failure \
            rest::a_follower rest::schemathesis alerting:: protection::a_ protection::hosts protection::switching \
            delivery::behind delivery::a_digest delivery::a_message delivery::a_refused delivery::a_target delivery::a_dead \
            delivery::the_standard rest::a_generated proxy::nginx proxy::a_console pages::several pages::a_host \
            one_address::
        ;;
    hosts)
        binaries drivers::libvirt node::rig chaos::hosts
        all_but node::guests upgrade::
        all_but node::demo_real with_the_default_timing
        ;;
    storage)
        binaries node::storage
        ;;
    openstack)
        tests_of drivers hypervisor::nova::tests::sharing::
        tests_of node::masakari clients:: entering:: notifying:: securing:: trying:: refusing::whoever_sends_many
        all_but node::nova evacuating::what_was_made_from_an_image_stays
        ;;
    cloud)
        binaries node::cloud
        ;;
    processes)
        all_but chaos::processes most_scenarios_can_be_played
        tests_of faulty-disk tests::
        tests_of chaos world::processes::switch::tests:: world::processes::clock::
        ;;
    security)
        binaries node::security
        tests_of node::cli authority:: certificates:: cluster_key::the_key flooding:: lines::
        ;;
    upgrade)
        tests_of node::cli upgrading:: released::live::
        tests_of node::guests upgrade::
        ;;
    install) ;;
    package)
        all_but node::package '/^(acceptance|ansible|by_hand|formats)::/'
        ;;
    deploy)
        tests_of node::package acceptance:: ansible:: by_hand:: formats::
        ;;
    seeds)
        tests_of chaos::sweep every_promise_holds_under_further
        ;;
    soak)
        binaries chaos::long
        tests_of chaos::sweep every_promise_holds_under_seeds_that_are_fresh
        tests_of chaos::report a_soak_ends
        ;;
    esac
    printf 'none()'
}

gate_filter() {
    printf 'all()'
    for lane in $lanes; do
        printf ' - (%s)' "$(lane_filter "$lane")"
    done
}

# These run with a fixed seed in the gate or in their lane, and once more with a fresh one in the soak lane.
seeded_filter() {
    tests_of faulty-disk tests::replica::
    tests_of machine state::tests::property:: state::indexed::
    tests_of storage::storage model::
    tests_of drivers fencing::ipmi:: hypervisor::definition::
    printf 'none()'
}
