"""The real nova-compute, without its search for storage adapters, which would write to this machine's /etc."""

from nova.cmd import compute
from os_brick.initiator import connector


def without_adapters(_root_helper, my_ip, *_options, host=None, **_named):
    return {'host': host, 'ip': my_ip}


connector.get_connector_properties = without_adapters
compute.main()
