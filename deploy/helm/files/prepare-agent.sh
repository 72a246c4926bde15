#!/bin/sh
# Prepares a node for its agent: joins the cluster unless the node has, and installs the start guard.
set -eu

data=/var/lib/quorumfence-agent
token=/etc/quorumfence/token/token

chmod 700 $data
if [ ! -e $data/agent.toml ]; then
    if [ ! -s $token ]; then
        echo "This node has not joined, and the Secret that agents.tokenSecret names has no key 'token'." >&2
        exit 1
    fi
    set --
    for address in $ADDRESSES; do
        set -- "$@" --controller "$address"
    done
    quorumfence agent join --host "$NODE_NAME" --token-file $token "$@"
fi
ln -sfn /etc/quorumfence/agent.d $data/agent.d
# Without its heartbeats the host would be fenced, so the agent starts anyway. It then reports that the guard is missing.
quorumfence agent guard install --container || true
