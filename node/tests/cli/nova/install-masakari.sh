#!/bin/sh
# Installs a real Masakari into a virtual environment: install-masakari.sh <directory>
# start_masakari.py runs its API with <directory>/bin/python.
set -eu
here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
python3 -m venv "$1"
"$1/bin/pip" install --quiet --constraint "$here/masakari-constraints.txt" masakari==22.0.0
