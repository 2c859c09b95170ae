apiVersion: v2
name: paddock
description: An ensemble of Paddock, a ZooKeeper-compatible coordination server
type: application
version: 0.9.0
appVersion: 0.9.0
keywords: [zookeeper, coordination]
