"""Masakari's engine and API in one process, which needs no message bus: engine.py --config-file FILE"""

import sys

import masakari.cmd  # noqa: F401  (patches what is imported below)
from masakari import conf, config, objects, service
from oslo_log import log

config.parse_args(sys.argv)
log.setup(conf.CONF, 'masakari')
objects.register_all()
service.Service.create(binary='masakari-engine', topic=conf.CONF.masakari_topic).start()
api = service.WSGIService('masakari_api')
api.start()
api.wait()
