#!/bin/sh
# Installs the OpenStack of the lane `cloud` into a virtual environment: install.sh DIRECTORY
set -eu
here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
# Debian builds the bindings of libvirt and Ceph for its own Python.
/usr/bin/python3 -m venv "$1"
"$1/bin/pip" install --quiet --constraint "$here/../../cli/nova/constraints.txt" \
    nova openstack-placement keystone glance==33.0.0 barbican==23.0.0 neutron==29.0.0 cinder==29.0.0 pymysql waitress
packages=$("$1/bin/python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
for binding in libvirt rados rbd; do
    ln -sf /usr/lib/python3/dist-packages/"$binding"* "$packages/"
done
# Making the databases takes a minute. Each run begins with a copy of them.
"$1/bin/python" -B "$here/control_plane.py" prepare "$1/databases"
