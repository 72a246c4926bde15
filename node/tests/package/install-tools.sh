#!/bin/sh
# Installs Ansible, Helm and Kubernetes' API server for the deployment tests: install-tools.sh <directory>
set -eu
python3 -m venv "$1"
"$1/bin/pip" install --quiet "ansible-core==2.19.15" "ansible-lint==26.11.0" "jsonschema==4.26.0"
if command -v micromamba >/dev/null 2>&1; then
    micromamba create --quiet --yes --prefix "$1/kubernetes" --override-channels --channel conda-forge \
        kubernetes-helm=4.2.0 kubernetes-server=1.34.3 kubernetes-client=1.34
else
    echo "install-tools: without micromamba, the chart's test needs helm, kubectl and kube-apiserver on the PATH" >&2
fi
