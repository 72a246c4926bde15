#!/bin/sh
# Installs the real clients of Masakari's API, and a program that asks it everything its document allows and more, into a
# virtual environment: install-clients.sh <directory>
# The tests look for them in the directory named by QUORUMFENCE_TEST_OPENSTACK, which is <directory>/bin.
set -eu
python3 -m venv "$1"
"$1/bin/pip" install --quiet "python-openstackclient==10.5.0" "python-masakariclient==8.9.0" "openstacksdk==4.27.0" \
    "masakari-monitors==22.0.0" "horizon==27.0.0" "django==5.2.20" "masakari-dashboard==15.0.0" "eventlet==0.41.4" "schemathesis==4.32.5" \
    "hypothesis==6.179.0"
