apiVersion: v2
name: quorumfence
description: The controllers of Quorumfence, which fences dead hypervisors and recovers their guests
type: application
version: 0.5.0
appVersion: 0.5.0
home: https://quorumfence.dev
