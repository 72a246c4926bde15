---
namespace: quorumfence
name: ha
version: 0.5.0
readme: README.rst
authors:
  - Quorumfence maintainers
description: Deploys, upgrades and removes Quorumfence, and configures fencing from the inventory
license:
  - Apache-2.0
tags:
  - cloud
  - infrastructure
  - linux
repository: https://quorumfence.dev
