#!/bin/sh
# Starts a controller's pod. With an empty volume it joins the cluster; the first pod creates one if all volumes are empty.
# A step that fails ends the pod, and Kubernetes starts it again.
set -eu
umask 077

data=/var/lib/quorumfence/data
account=/var/run/secrets/kubernetes.io/serviceaccount
number=${POD_NAME##*-}
address=$(echo "$ADDRESSES" | cut -d ' ' -f $((number + 1)))
others=$(echo "$ADDRESSES" | tr ' ' '\n' | grep -vxF "$address" || true)

# Calls Kubernetes about the operator's Secret. Neither the token nor the context is ever an argument.
secret() {
    case $KUBERNETES_SERVICE_HOST in *:*) server="[$KUBERNETES_SERVICE_HOST]" ;; *) server=$KUBERNETES_SERVICE_HOST ;; esac
    printf 'Authorization: Bearer %s\n' "$(cat "$account/token")" >/tmp/authorization
    curl --silent --show-error --fail --max-time 20 --noproxy '*' --cacert "$account/ca.crt" --header @/tmp/authorization "$@" \
        "https://$server:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(cat "$account/namespace")/secrets/$OPERATOR_SECRET"
}

# Prints the value of a key in the Secret as it was last read, in base64.
secret_value() {
    printf '%s\n' "$secret_json" | sed -n "s/.*\"$1\": *\"\([^\"]*\)\".*/\1/p"
}

# Sets a key of the Secret to a value in base64.
write_secret() {
    printf '{"data": {"%s": "%s"}}' "$1" "$2" |
        secret --request PATCH --header 'Content-Type: application/merge-patch+json' --data-binary @- --output /dev/null
}

# Prints the pods that have not answered this question of the first pod. A silent pod may hold a cluster, so it does not
# count as empty. Neither does an answer to an earlier question: that pod may have joined a cluster since.
pods_not_known_empty() {
    for peer in $(seq "$(echo "$others" | wc -w)"); do
        [ "$(secret_value "empty-$peer")" = "$1" ] || printf ' %s' "${POD_NAME%-*}-$peer"
    done
}

another_controller_runs() {
    for other in $others; do
        status=0
        curl --silent --max-time 3 --noproxy '*' --output /dev/null "https://$other/" || status=$?
        # The peer showed a certificate, which curl does not trust. A load balancer without a backend shows none.
        if [ "$status" = 60 ]; then return 0; fi
    done
    return 1
}

# Prints the name of the member that has this pod's address.
own_member() {
    members=$(quorumfence member list) || return
    printf '%s\n' "$members" | awk -v address="$address" '$2 == address { print $1 }'
}

join() {
    printf '%s' "$shared" | base64 --decode >"$QUORUMFENCE_CONTEXT"
    # This pod lost its volume. The old member can never return, and holds the address.
    old=$(own_member)
    if [ -n "$old" ]; then
        # This may fail for a member without a vote. The removal refuses one that still has it.
        quorumfence member demote "$old" --yes || true
        quorumfence member remove "$old" --yes --reason "pod $POD_NAME lost its volume"
    fi
    touch "$data/promote"
    set --
    for other in $others; do
        set -- "$@" --controller "$other"
    done
    quorumfence token create --role controller --ttl 10m |
        quorumfence controller join --token-file - --data-dir "$data" --advertise "$address" "$@"
}

create_or_join() {
    own_question=$(head -c 18 /dev/urandom | base64)
    told=
    for _ in $(seq 150); do
        secret_json=$(secret)
        shared=$(secret_value 'operator\.toml')
        question=$(secret_value question)
        if [ -n "$shared" ]; then
            if another_controller_runs; then
                join
                return
            fi
            waiting="the Secret $OPERATOR_SECRET names a cluster, and none of its controllers answers"
        elif [ "$number" != 0 ]; then
            [ "$(secret_value "empty-$number")" = "$question" ] || write_secret "empty-$number" "$question"
            waiting="the Secret $OPERATOR_SECRET names no cluster yet; see the first pod's log"
        else
            [ "$question" = "$own_question" ] || write_secret question "$own_question"
            unknown=$(pods_not_known_empty "$own_question")
            if [ -z "$unknown" ]; then
                rm -f "$QUORUMFENCE_CONTEXT"
                quorumfence cluster init --name "$CLUSTER_NAME" --data-dir "$data" --advertise "$address"
                return
            fi
            waiting="these pods may hold a cluster, and must start before a new one is created:$unknown"
        fi
        [ "$waiting" = "$told" ] || echo "waiting: $waiting" >&2
        told=$waiting
        sleep 2
    done
    echo "gave up: $waiting" >&2
    exit 1
}

# Runs beside the controller, which must not depend on Kubernetes' API once it has joined.
finish() {
    if [ -e "$data/promote" ]; then
        quorumfence member add "$(own_member)" --promote --wait --timeout 10m || return
        rm "$data/promote"
    fi
    # This records all controllers in the context, and renews its certificate when that is due.
    quorumfence status >/dev/null || return
    write_secret operator.toml "$(base64 --wrap 0 "$QUORUMFENCE_CONTEXT")"
}

mkdir -p "$data"
# Kubernetes may open a volume's files to the pod's group, and the controller refuses keys that others can read.
chmod -R go= "$data"
if [ -d /etc/quorumfence/mounted ]; then
    install -D -m 600 -t /tmp/secrets /etc/quorumfence/mounted/*
fi
[ -e "$data/controller.toml" ] || create_or_join
ln -sfn /etc/quorumfence/controller.d "$data/controller.d"
for _ in $(seq 720); do
    sleep 2
    if finish; then break; fi
done &
exec quorumfence controller run --config "$data/controller.toml"
