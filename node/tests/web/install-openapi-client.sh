#!/bin/sh
# Installs a generator of API clients into a virtual environment: install-openapi-client.sh <directory>
set -eu
python3 -m venv "$1"
"$1/bin/pip" install --quiet "openapi-python-client==0.29.1"
