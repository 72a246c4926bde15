#!/bin/sh
# Installs the Standard Webhooks library into a virtual environment: install-webhooks.sh <directory>
set -eu
python3 -m venv "$1"
"$1/bin/pip" install --quiet "standardwebhooks==1.0.0"
