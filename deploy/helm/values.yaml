image:
  # Where you pushed the image that deploy/container/build.sh makes.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullSecrets: []

clusterName: quorumfence

# 3, 5 or 7, each on its own node; 1 for a trial. Before you lower it, run 'quorumfence member remove'.
replicas: 3

# One HOST:PORT for each controller, at which agents and the other controllers reach it. Each then gets a Service of the
# type below. Without them, controllers go by names that resolve only inside Kubernetes. They cannot change later.
addresses: []
service:
  type: LoadBalancer
  # One mapping for each controller, such as the one that asks your load balancer for its address.
  annotations: []

# Keys of controller.toml, as TOML.
config: ""
# A Secret whose files appear in /tmp/secrets, such as clouds.yaml or the console's certificate.
secretName: ""

storage:
  size: 2Gi
  className: ""

resources:
  requests:
    cpu: 250m
    memory: 512Mi
priorityClassName: ""
nodeSelector: {}
tolerations: []

# The agents, as a DaemonSet beside a libvirt that Kubernetes runs. They need 'addresses'.
agents:
  enabled: false
  # A Secret whose key 'token' holds a join token for agents. Only a node that has not joined yet reads it.
  tokenSecret: ""
  # Keys of agent.toml, as TOML.
  config: |
    services = ["nova-compute-process"]
  nodeSelector:
    openstack-compute-node: enabled
  # An agent that is evicted leaves its host unwatched, and gets it fenced after the stop grace.
  priorityClassName: system-node-critical
  tolerations:
    - operator: Exists
  resources:
    requests:
      cpu: 50m
      memory: 128Mi
