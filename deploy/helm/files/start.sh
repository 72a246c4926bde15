#!/bin/sh
# Starts a controller's pod. With an empty volume, the first pod creates the cluster and any other joins it.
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

# Sets 'shared' to the Secret's context, in base64; it is empty if there is none.
read_secret() {
    answer=$(secret) || return
    shared=$(printf '%s\n' "$answer" | sed -n 's/.*"operator\.toml": *"\([^"]*\)".*/\1/p')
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
    for _ in $(seq 150); do
        read_secret
        if [ -n "$shared" ] && another_controller_runs; then
            join
            return
        fi
        if [ -z "$shared" ] && [ "$number" = 0 ] && ! another_controller_runs; then
            rm -f "$QUORUMFENCE_CONTEXT"
            quorumfence cluster init --name "$CLUSTER_NAME" --data-dir "$data" --advertise "$address"
            return
        fi
        sleep 2
    done
    echo "no controller to join, or no context in the Secret $OPERATOR_SECRET; see the first pod's log" >&2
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
    printf '{"data": {"operator.toml": "%s"}}' "$(base64 --wrap 0 "$QUORUMFENCE_CONTEXT")" |
        secret --request PATCH --header 'Content-Type: application/merge-patch+json' --data-binary @- --output /dev/null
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
