apiVersion: v2
name: switchyard
description: The planner and the executor of Switchyard, which deploy designs and manifests to Kubernetes clusters
type: application
version: 0.2.0
appVersion: 0.2.0
