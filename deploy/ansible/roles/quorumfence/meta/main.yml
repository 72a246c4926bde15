---
galaxy_info:
  author: Quorumfence maintainers
  description: The tasks of the collection's playbooks
  license: Apache-2.0
  min_ansible_version: "2.19"
dependencies: []
