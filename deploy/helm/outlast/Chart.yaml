apiVersion: v2
name: outlast
description: A replicated server for the Durable Task SDKs
type: application
version: 0.2.0
appVersion: "0.2.0"
