apiVersion: v2
name: catena-store
description: The store of Catena alone, as a replacement for etcd
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.23.0-0"
