apiVersion: v2
name: outlast
description: A replicated server for the Durable Task SDKs
type: application
version: 0.1.0
appVersion: "0.1.0"
