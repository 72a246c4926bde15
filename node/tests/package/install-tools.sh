#!/bin/sh
# Installs Ansible, Helm, Kubernetes' API server and old libraries for the deployment tests: install-tools.sh <directory>
set -eu
python3 -m venv "$1"
"$1/bin/pip" install --quiet "ansible-core==2.19.15" "ansible-lint==26.11.0" "jsonschema==4.26.0"
if command -v micromamba >/dev/null 2>&1; then
    micromamba create --quiet --yes --prefix "$1/kubernetes" --override-channels --channel conda-forge \
        kubernetes-helm=4.2.0 kubernetes-server=1.34.3 kubernetes-client=1.34
    # The C and C++ libraries in the versions of RHEL 9. Those of Ubuntu 22.04 are newer.
    micromamba create --quiet --yes --prefix "$1/oldest-libraries" --override-channels --channel conda-forge \
        sysroot_linux-64=2.34 libstdcxx-ng=11.4.0 libgcc-ng=11.4.0
else
    echo "install-tools: without micromamba, the chart's test needs helm, kubectl and kube-apiserver on the PATH" >&2
    echo "install-tools: without micromamba, the test of the program's symbols fails" >&2
fi
