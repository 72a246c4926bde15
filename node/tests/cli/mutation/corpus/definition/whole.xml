<domain type='kvm'>
  <name>vm1</name>
  <uuid>11111111-1111-4111-8111-111111111111</uuid>
  <metadata><vm xmlns="https://quorumfence.dev/xmlns/vm/1" enabled="true" priority="900"/><nova name="HA_Enabled">True</nova></metadata>
  <memory unit='GiB'>4</memory>
  <devices><graphics type='vnc' passwd='&#x63;onsole'/></devices>
</domain>
