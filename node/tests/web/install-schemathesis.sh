#!/bin/sh
# Installs schemathesis into a virtual environment: install-schemathesis.sh <directory>
set -eu
python3 -m venv "$1"
"$1/bin/pip" install --quiet "schemathesis==4.32.5" "hypothesis==6.179.0"
