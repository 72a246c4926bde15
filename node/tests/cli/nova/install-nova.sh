#!/bin/sh
# Installs a real Nova with its Keystone into a virtual environment: install-nova.sh <directory>
# The tests look for them in the directory named by QUORUMFENCE_TEST_NOVA, which is <directory>.
set -eu
here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
python3 -m venv "$1"
"$1/bin/pip" install --quiet --constraint "$here/constraints.txt" nova openstack-placement keystone waitress \
    fixtures testtools wsgi-intercept oslotest ddt requests-mock testresources testscenarios gabbi
# Nova's fixtures look for api-paste.ini beside the packages, and the wheel puts it elsewhere.
packages=$("$1/bin/python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
ln -sfn "$(CDPATH='' cd -- "$1" && pwd)/etc" "$packages/etc"
# Making Keystone's database takes half a minute. Each test begins with a copy of it.
"$1/bin/python" "$here/start_keystone.py" "$1/keystone"
