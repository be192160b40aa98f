apiVersion: v2
name: shardwright
description: Sharded SQL behind one MySQL endpoint. Runs the proxies and the metadata service.
type: application
version: 1.0.0
appVersion: "1.0.0"
# The metadata nodes need StatefulSet ordinals that start at 1, and the pod index label.
kubeVersion: ">=1.28.0-0"
keywords: [mysql, mariadb, sharding, proxy]
