apiVersion: v2
name: outlast
description: A replicated server for the Durable Task SDKs
type: application
version: 0.3.0
appVersion: "0.3.0"
