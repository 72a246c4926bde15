"""Stands in for logind on a host's system bus, and says that a shutdown is being prepared."""

from gi.repository import Gio, GLib

INTERFACE = """<node><interface name="org.freedesktop.login1.Manager">
<property name="PreparingForShutdown" type="b" access="read"/></interface></node>"""

bus = Gio.bus_get_sync(Gio.BusType.SYSTEM)
manager = Gio.DBusNodeInfo.new_for_xml(INTERFACE).interfaces[0]
bus.register_object("/org/freedesktop/login1", manager, None, lambda *_: GLib.Variant("b", True))
Gio.bus_own_name_on_connection(bus, "org.freedesktop.login1", Gio.BusNameOwnerFlags.NONE)
GLib.MainLoop().run()
